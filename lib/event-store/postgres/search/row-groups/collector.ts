/** Builds a row group, or a part of one, from events that it gets one at a time and does not keep. */
export interface Collector<Event, Result> {
  add(event: Event): void;
  /** Call it once, after the last event. It yields to the event loop every few milliseconds. */
  finish(): Promise<Result>;
}

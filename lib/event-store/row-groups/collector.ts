/** Builds a row group, or a part of one, from events that it gets one at a time and does not keep. */
export interface Collector<Event, Result> {
  add(event: Event): void;
  /** Call it once, after the last event. It yields to the event loop every few milliseconds. */
  finish(): Promise<Result>;
}

/** A collector that can ask for a new group. */
export interface GroupCollector<Event, Result> extends Collector<Event, Result> {
  /** Whether further events should go to another group. It would still take them, but might mark their values as unknown. */
  isFull(): boolean;
}

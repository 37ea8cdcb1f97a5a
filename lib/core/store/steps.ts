import { type FullKey } from "./writer.ts";

/** The key of an event, with the size of its payload. */
export interface EventRef extends FullKey {
  readonly dataSize: number;
}

/** A step ends with the event that brings its payloads to this size. */
const STEP_BYTES = 8 * 1024 * 1024;

/** The first of `refs` whose payloads fit into one step; at least one. */
export function withinStep<T extends Pick<EventRef, "dataSize">>(refs: readonly T[]): readonly T[] {
  let bytes = 0;
  const last = refs.findIndex(({ dataSize }) => (bytes += dataSize) >= STEP_BYTES);
  return last === -1 ? refs : refs.slice(0, last + 1);
}

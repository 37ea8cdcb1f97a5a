import { encodeTailCursor, type LogPlace } from "#core/tail/cursor.ts";

/** Encodes a position as a cursor. Results are cached, because many tails share the same position. */
export type CursorOf = (place: LogPlace) => string;

/** Creates the cursor encoder for a topic. */
export function createCursorOf(topic: string): CursorOf {
  const cursors = new WeakMap<LogPlace["offsets"], { readonly since: number; readonly cursor: string }>();
  return (place) => {
    let known = cursors.get(place.offsets);
    if (known?.since !== place.since) {
      known = { since: place.since, cursor: encodeTailCursor(place, topic) };
      cursors.set(place.offsets, known);
    }
    return known.cursor;
  };
}

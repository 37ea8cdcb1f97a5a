import { encodeTailCursor, type TailPosition } from "#core/tail/cursor.ts";

/** Encodes a position as a cursor. Results are cached, because many tails share the same position. */
export type CursorOf = (position: TailPosition) => string;

/** Creates the cursor encoder for a topic. */
export function createCursorOf(topic: string): CursorOf {
  const cursors = new WeakMap<TailPosition["offsets"], { readonly since: number; readonly cursor: string }>();
  return (position) => {
    let known = cursors.get(position.offsets);
    if (known?.since !== position.since) {
      known = { since: position.since, cursor: encodeTailCursor(position, topic) };
      cursors.set(position.offsets, known);
    }
    return known.cursor;
  };
}

// While an old snapshot is open, finished deliveries stay in the index of due ones, and a read from the front of a
// queue walks over all of them. So most reads start from a position. A delivery can still appear behind it, for example
// if its transaction commits late, and only a pass from the front finds that one (invariant 8 in docs/internals/architecture.md).

/** A point in the order in which a queue's deliveries are due. */
export interface QueuePosition {
  /** Microseconds since 1970. */
  readonly time: bigint;
  /** Orders the deliveries of one time. */
  readonly position: bigint;
}

/** Before every delivery. */
export const FRONT: QueuePosition = { time: 0n, position: 0n };

/** The one that is nearer to the front. */
export function earlier(a: QueuePosition, b: QueuePosition): QueuePosition {
  return a.time < b.time || (a.time === b.time && a.position < b.position) ? a : b;
}

// A webhook's read goes on from the position at which the last one ended. A delivery can still appear behind it, for example if its
// transaction commits late, and only a pass from the front finds that one (invariant 8 in docs/internals/architecture.md). During a
// long-running transaction, such a pass begins at the queue's start instead (starts.ts), which no unfinished delivery is before.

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

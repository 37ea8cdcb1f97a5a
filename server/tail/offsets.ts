import { type LogProgress } from "#core/store/log.ts";
import { type LogOffsets, type TailPosition } from "#core/tail/cursor.ts";

/** Whether `offsets` is at or past `other` in every partition. */
export function hasReached(offsets: LogOffsets, other: LogOffsets): boolean {
  for (const [partition, offset] of other) if ((offsets.get(partition) ?? 0n) < offset) return false;
  return true;
}

/** The maximum in each partition. Returns one of the arguments if it is already the maximum everywhere. */
export function furthest(a: LogOffsets, b: LogOffsets): LogOffsets {
  if (hasReached(b, a)) return b;
  if (hasReached(a, b)) return a;
  const offsets = new Map(a);
  for (const [partition, offset] of b) {
    if ((offsets.get(partition) ?? 0n) < offset) offsets.set(partition, offset);
  }
  return offsets;
}

/** The offsets, lowered to `limit` in each partition where they exceed it. */
export function atMost(offsets: LogOffsets, limit: LogOffsets): LogOffsets {
  return new Map(
    Array.from(offsets, ([partition, offset]) => {
      const highest = limit.get(partition) ?? 0n;
      return [partition, offset < highest ? offset : highest];
    }),
  );
}

/** The number of offsets by which `from` is behind `to`. */
export function distance(from: LogOffsets, to: LogOffsets): bigint {
  let sum = 0n;
  for (const [partition, offset] of to) {
    const behind = offset - (from.get(partition) ?? 0n);
    if (behind > 0n) sum += behind;
  }
  return sum;
}

/** What decides whether a position is still valid. */
export type LogHistory = Omit<LogProgress, "passed">;

/**
 * Moves a position back to where the log still has the records that were read before it. A partition that was recreated
 * restarts at 0, and one that a failover has shortened restarts at its new end. Returns the same map if nothing moves.
 */
export function validOffsets(
  { offsets, since }: TailPosition,
  { began, serverChanges = [] }: LogHistory,
): LogOffsets {
  let valid: LogOffsets = new Map([...offsets].filter(([partition]) => (began.get(partition) ?? 0) <= since));
  // A cursor of Weir 0.11 has the time at which the log began, so it does not tell which changes came after it.
  if (since > Math.max(...began.values()))
    for (const { at, passed } of serverChanges) if (at > since) valid = atMost(valid, passed);
  return hasReached(valid, offsets) ? offsets : valid;
}

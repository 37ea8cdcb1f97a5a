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

/**
 * Drops the offsets of partitions that were recreated after the position was issued, so that they restart at 0. Returns
 * the same map if there are none.
 *
 * @param began when each partition's current log started, in milliseconds since 1970.
 */
export function validOffsets(
  { offsets, since }: TailPosition,
  began: ReadonlyMap<number, number>,
): LogOffsets {
  const isStale = ([partition, offset]: readonly [number, bigint]): boolean =>
    offset > 0n && (began.get(partition) ?? 0) > since;
  const entries = [...offsets];
  return entries.some(isStale) ? new Map(entries.filter((entry) => !isStale(entry))) : offsets;
}

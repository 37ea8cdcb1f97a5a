import { type LogOffsets } from "#core/tail/cursor.ts";
import { type SkippedRange } from "#postgres/consumers/skips.ts";

/**
 * Notices when a reset stores skipped records behind one tail. Call the result before each step of the tail. Once the group
 * has passed all skipped ranges again, it returns the offsets from which the tail would get the events that it has missed.
 *
 * @param known the skipped ranges when the tail opens.
 */
export function watchMissedEvents(
  known: readonly SkippedRange[],
): (skipped: readonly SkippedRange[], offsets: LogOffsets) => LogOffsets | undefined {
  const missedFrom = new Map<number, bigint>();
  return (skipped, offsets) => {
    if (skipped === known) return undefined;
    for (const { partition, from, to } of known) {
      const remains = skipped.some((now) => now.partition === partition && now.from <= from && now.to >= to);
      const passed = missedFrom.get(partition) ?? offsets.get(partition) ?? 0n;
      if (!remains && from < passed) missedFrom.set(partition, from);
    }
    known = skipped;
    if (missedFrom.size === 0 || skipped.some(({ isAhead }) => isAhead)) return undefined;
    const from = new Map([...offsets, ...missedFrom]);
    missedFrom.clear();
    return from;
  };
}

import { type LogOffsets } from "#core/tail/cursor.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

const GAPS = `
select coalesce(sum(greatest(last - greatest(first, next_offset), 0)), 0)::float8 as unstored, coalesce(sum((
  select sum(least(to_offset, last) - greatest(from_offset, first)) from consumer.skip
  where group_id = $1 and topic = $2 and skip.partition = log.partition and kind <> 'NO_RECORD'
    and to_offset > first and from_offset < last and recorded_at >= log_since
)), 0)::float8 as skipped
from unnest($3::int4[], $4::int8[], $5::int8[]) as log (partition, first, last)
left join consumer.checkpoint on group_id = $1 and topic = $2 and checkpoint.partition = log.partition`;

/**
 * Counts the offsets below `ends` that the log still has and that are not stored: those that the group has yet to read, and those
 * that it skipped.
 */
export async function countNotStored(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
  ranges: ReadonlyMap<number, { readonly start: bigint; readonly end: bigint }>,
  ends: LogOffsets,
): Promise<{ readonly unstoredRecords: number; readonly skippedRecords: number }> {
  const starts = Array.from(ranges.values(), ({ start }) => start);
  // A topic that was recreated may never reach the old end.
  const lasts = Array.from(ranges, ([partition, { end }]) => {
    const recorded = ends.get(partition) ?? 0n;
    return recorded < end ? recorded : end;
  });
  const values = [group, topic, [...ranges.keys()], starts, lasts];
  const [row] = await read<{ unstored: number; skipped: number }>(db, { text: GAPS, values });
  return { unstoredRecords: row!.unstored, skippedRecords: row!.skipped };
}

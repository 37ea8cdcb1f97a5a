import { type LogOffsets } from "#core/tail/cursor.ts";

import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";

/** A consumer group's progress in a topic. Partitions from which nothing was ever stored are omitted. */
export interface LogProgress {
  /** In each partition, every record below this offset is accounted for. */
  readonly passed: LogOffsets;
  /**
   * When Weir started reading each partition's current log, in milliseconds since 1970. Earlier rows at the same
   * offsets came from a deleted topic. For the first log this is when the database was created, so that cursors from an
   * earlier database are recognised.
   */
  readonly began: ReadonlyMap<number, number>;
  /** The latest time in `began`, or the database's creation time if nothing is stored. */
  readonly since: number;
}

// Always returns at least one row, even without checkpoints. A cleared checkpoint, possibly from a previous group, does
// not show how far the log was stored. In that case use the end of the log's last closed segment, which was the
// high-water mark at that time.
const PROGRESS = `
select partition, greatest(high_water, ended) as passed, floor(extract(epoch from greatest(log_since, created)) * 1000)::float8 as began
from (select min(applied_at) as created from migration.applied) as database
left join consumer.checkpoint on topic = $2 and (group_id = $1 or next_offset is null)
left join lateral (
  select end_offset as ended from events.rollup_era as era
  where era.topic = checkpoint.topic and era.partition = checkpoint.partition and end_offset is not null and since >= log_since
  order by end_offset desc limit 1
) as last_era on true`;

/** @throws QueryTimeoutError if the pool's statement timeout is exceeded. */
export async function logProgress(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
): Promise<LogProgress> {
  const rows = await read<{ partition: number | null; passed: string | null; began: number }>(db, {
    name: "log-progress.read",
    text: PROGRESS,
    values: [group, topic],
  });
  const passed = new Map<number, bigint>();
  const began = new Map<number, number>();
  for (const row of rows) {
    if (row.partition === null) continue;
    if (row.passed !== null) passed.set(row.partition, BigInt(row.passed));
    began.set(row.partition, row.began);
  }
  return { passed, began, since: Math.max(...rows.map((row) => row.began)) };
}

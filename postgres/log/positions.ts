import { type LogOffsets } from "#core/tail/cursor.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/** How far a group has come in a topic. A partition of which nothing was ever stored is absent. */
export interface LogProgress {
  /** In each partition all below its offset is accounted for. */
  readonly passed: LogOffsets;
  /**
   * Since when the log of each is read, in milliseconds since 1970: what stood at its offsets before was of another. Of the
   * first log that is since this database was made, so that a place of another database is told from one of this.
   */
  readonly began: ReadonlyMap<number, number>;
  /** The newest of these times; where nothing was stored, when this database was made. */
  readonly since: number;
}

// A row at least, be there a checkpoint or not. A checkpoint that was cleared, perhaps by the group before this one, says nothing of how
// far the log was stored; that is where the eras of the sums ended on this log, each at the high water of then.
const PROGRESS = `
select partition, greatest(high_water, ended) as passed, floor(extract(epoch from greatest(log_since, made)) * 1000)::float8 as began
from (select min(applied_at) as made from migration.applied) as database
left join consumer.checkpoint on topic = $2 and (group_id = $1 or next_offset is null)
left join lateral (
  select end_offset as ended from events.rollup_era as era
  where era.topic = checkpoint.topic and era.partition = checkpoint.partition and end_offset is not null and since >= log_since
  order by end_offset desc limit 1
) as last_era on true`;

/** @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout. */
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

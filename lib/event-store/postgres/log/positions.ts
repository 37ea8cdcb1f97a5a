import { type LogProgress } from "#core/store/log.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

// Always returns at least one row, even without checkpoints. A cleared checkpoint, possibly from a previous group, does
// not show how far the log was stored. In that case use the end of the log's last closed segment, which was the
// high-water mark at that time. A log in this database begins anew when it is restored, because it then reuses offsets.
const PROGRESS = `
select partition, greatest(high_water, ended) as passed, floor(extract(epoch from greatest(log_since, created, restored)) * 1000)::float8 as began
from (
  select min(applied_at) as created, (select restored_at from event_log.topic where name = $2) as restored from migration.applied
) as database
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

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type LogProgress, type ServerChange } from "#core/store/log.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

// Always returns at least one row, even without checkpoints. A cleared checkpoint, possibly from a previous group, does
// not show how far the log was stored. In that case use the end of the log's last closed segment, which was the
// high-water mark at that time. A log in this database begins anew when it is restored, because it then reuses offsets.
const PROGRESS = `
select partition, greatest(high_water, ended) as passed, floor(extract(epoch from greatest(log_since, created, restored)) * 1000)::float8 as began,
  coalesce(generation, 1)::float8 as generation, case when changed <> $3 then (
    select coalesce(jsonb_agg(jsonb_build_array(floor(extract(epoch from changed_at) * 1000), passed) order by changed_at), '[]')
    from event_log.server_change
  ) end as changes
from (
  select min(applied_at) as created, (select restored_at from event_log.topic where name = $2) as restored,
    (select coalesce(floor(extract(epoch from max(changed_at)) * 1000), 0) from event_log.server_change) as changed
  from migration.applied
) as database
left join consumer.checkpoint on topic = $2 and (group_id = $1 or next_offset is null)
left join lateral (
  select end_offset as ended from events.rollup_era as era
  where era.topic = checkpoint.topic and era.partition = checkpoint.partition and end_offset is not null and since >= log_since
  order by end_offset desc limit 1
) as last_era on true`;

interface ProgressRow {
  readonly partition: number | null;
  readonly passed: string | null;
  readonly began: number;
  readonly generation: number;
  /** Null if the latest change is the one that the caller knows. */
  readonly changes: readonly (readonly [at: number, passed: Readonly<Record<string, string>>])[] | null;
}

/** The list grows with each restart of the database, and progress is read many times a second. */
const knownChanges = new WeakMap<Database["pool"], readonly ServerChange[]>();

/** @throws QueryTimeoutError if the pool's statement timeout is exceeded. */
export async function logProgress(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
): Promise<LogProgress> {
  const isInDatabase = topic === POSTGRES_TOPICS.events;
  const known = knownChanges.get(db.pool) ?? [];
  const rows = await read<ProgressRow>(db, {
    name: "log-progress.read",
    text: PROGRESS,
    values: [group, topic, isInDatabase ? (known.at(-1)?.at ?? 0) : null],
  });
  const passed = new Map<number, bigint>();
  const began = new Map<number, number>();
  for (const row of rows) {
    if (row.partition === null) continue;
    if (row.passed !== null) passed.set(row.partition, BigInt(row.passed));
    began.set(row.partition, row.began);
  }
  const since = Math.max(...rows.map((row) => row.began));
  const generation = Math.max(...rows.map((row) => row.generation));
  if (!isInDatabase) return { passed, began, since, generation };
  const serverChanges =
    rows[0]!.changes?.map(([at, offsets]) => ({
      at,
      passed: new Map(
        Object.entries(offsets).map(([partition, offset]) => [Number(partition), BigInt(offset)]),
      ),
    })) ?? known;
  knownChanges.set(db.pool, serverChanges);
  // The extra millisecond tells these cursors from those of Weir 0.11. See `validOffsets`.
  return {
    passed,
    began,
    serverChanges,
    generation,
    since: Math.max(since + 1, serverChanges.at(-1)?.at ?? 0),
  };
}

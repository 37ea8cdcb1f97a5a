import { type Database } from "#postgres/db/pool.ts";

import { type TopicPartition } from "../log.ts";

/** How many rows one statement deletes. A row can have megabytes. */
const CHUNK = 200;

// A log loses records only at its start, so the chunk ends before the first batch that must stay. The partition's row, which
// appends need, is locked last, and so only for the commit. A crash that undoes that commit does no harm.
const DELETE_EXPIRED = `
with target as (
  select p.id, p.start_offset, now() - t.retention_ms * interval '1 ms' as cutoff
  from event_log.partition as p join event_log.topic as t on t.name = p.topic where p.topic = $1 and p.partition = $2
), oldest as (
  select id, end_offset, bool_and(appended_at < cutoff and end_offset <= $3) over (order by end_offset) as is_expired
  from target, lateral (
    select end_offset, appended_at from event_log.batch
    where partition_id = id and end_offset > start_offset order by end_offset limit ${CHUNK}
  ) as b
), deleted as (
  delete from event_log.batch as b using oldest
  where is_expired and b.partition_id = oldest.id and b.end_offset = oldest.end_offset returning b.partition_id, b.end_offset
)
update event_log.partition set start_offset = greatest(start_offset, gone.end_offset)
from (select partition_id, max(end_offset) as end_offset, count(*)::int4 as count from deleted group by partition_id) as gone,
  set_config('synchronous_commit', 'off', true)
where id = gone.partition_id returning gone.count`;

/** Deletes a partition's batches that are older than the topic's retention and lie wholly below the offset `keepFrom`. */
export async function deleteExpired(
  db: Database,
  { topic, partition }: TopicPartition,
  keepFrom: bigint,
  signal: AbortSignal,
): Promise<void> {
  for (let count = CHUNK; count === CHUNK && !signal.aborted;) {
    const { rows } = await db.pool.query<{ count: number }>(DELETE_EXPIRED, [topic, partition, keepFrom]);
    count = rows[0]?.count ?? 0;
  }
}

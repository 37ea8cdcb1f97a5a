import { type Database } from "#postgres/db/pool.ts";

import { findUncopied } from "../dead-letters/copies.ts";
import { type Admin } from "../log.ts";
import { type Topic } from "../topics.ts";
import { readCommitted } from "./groups.ts";
import { readRanges } from "./read.ts";
import { readRetention } from "./topics.ts";

/** How many rows one statement deletes. A row can have megabytes. */
const CHUNK = 200;

/** SQL: the rows of consumer.skip whose offsets had a record, in the partition `p`. */
const SKIPS = `
select from consumer.skip as skip where skip.topic = p.topic and skip.partition = p.partition and skip.kind <> 'NO_RECORD'`;

// SQL: whether the checkpoint has passed a batch, and none of its records was skipped. The group's committed offset does not
// prove that: an operator's RestartConsumer can move it forward before the checkpoint follows and the skip is recorded.
const IS_STORED = `
exists (
  select from consumer.checkpoint as c
  where c.group_id = $4 and c.topic = p.topic and c.partition = p.partition and c.next_offset >= end_offset
) and not exists (${SKIPS} and skip.group_id = $4 and from_offset < end_offset and to_offset > end_offset - record_count)`;

const HAS_SKIPPED = `
select from event_log.partition as p where p.topic = $1 and exists (${SKIPS} and to_offset > p.start_offset) limit 1`;

const STARTS_WITH_EXPIRED = `
select from event_log.partition as p join event_log.topic as t on t.name = p.topic
where p.topic = $1 and p.partition = $2 and now() - t.retention_ms * interval '1 ms' > (
  select appended_at from event_log.batch where partition_id = p.id and end_offset > p.start_offset order by end_offset limit 1
)`;

// A log loses records only at its start, so the chunk ends before the first batch that must stay. The partition's row, which
// appends need, is locked last, and so only for the commit. A crash that undoes that commit does no harm.
const DELETE_EXPIRED = `
with target as (
  select p.*, now() - t.retention_ms * interval '1 ms' as cutoff, now() - $5::int8 * interval '1 ms' as skipped_cutoff
  from event_log.partition as p join event_log.topic as t on t.name = p.topic where p.topic = $1 and p.partition = $2
), oldest as (
  select id, end_offset, bool_and(
    appended_at < cutoff and end_offset <= $3 and (appended_at < skipped_cutoff or ${IS_STORED})
  ) over (order by end_offset) as is_expired
  from target as p, lateral (
    select end_offset, record_count, appended_at from event_log.batch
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

/**
 * Deletes each partition's batches that are older than the topic's retention, up to the first that must be kept. That is one
 * with an event that the group has not passed, with one that it has skipped until `skippedRetentionMs` is over, or with an
 * unresolved dead letter that is still to be copied.
 */
export async function applyRetention(
  db: Database,
  layout: Topic,
  group: string,
  signal: AbortSignal,
): Promise<void> {
  const { name: topic, holds, skippedRetentionMs = 0 } = layout;
  const stored = holds === "events" ? await readCommitted(db, group, topic) : undefined;
  for (const [partition, { start, end }] of await readRanges(db, topic)) {
    // Looking for a dead letter without a copy reads all the unresolved ones, so it waits until there is something to delete.
    if (stored === undefined && (await db.pool.query(STARTS_WITH_EXPIRED, [topic, partition])).rowCount === 0)
      continue;
    const keepFrom =
      stored === undefined
        ? ((await findUncopied(db, { topic, partition, offset: start })) ?? end)
        : (stored.get(partition) ?? 0n);
    const values = [topic, partition, keepFrom, group, skippedRetentionMs];
    for (let count = CHUNK; count === CHUNK && !signal.aborted;) {
      const { rows } = await db.pool.query<{ count: number }>(DELETE_EXPIRED, values);
      count = rows[0]?.count ?? 0;
    }
  }
}

/**
 * Implements `Admin.longestRetention`. A skipped record stays for `skippedRetentionMs`, and keeps all later records of its
 * partition, because a log is deleted only from its start. So that retention counts while the topic has a skipped record.
 */
export async function readLongestRetention(
  db: Database,
  { name, retentionMs, skippedRetentionMs = 0 }: Parameters<Admin["longestRetention"]>[0],
): Promise<number> {
  const usualMs = Math.max(retentionMs, (await readRetention(db, name)) ?? 0);
  if (skippedRetentionMs <= usualMs) return usualMs;
  return (await db.pool.query(HAS_SKIPPED, [name])).rowCount === 0 ? usualMs : skippedRetentionMs;
}

import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { IS_UNRESOLVED } from "#postgres/dead-letters/resolution.ts";

import { type ReceivedRecord, type TopicPartition } from "../log.ts";
import { type Topic } from "../topics.ts";
import { decodeBatch, encodeBatch } from "./batch-format.ts";
import { fetchRecords } from "./read.ts";

// An unresolved dead letter outlives the log's retention as a copy. A trigger deletes that when it is resolved or erased.

/** Per partition and round, so that a backlog does not hold up the other maintenance. */
const MAX_FETCHES = 50;
const FETCH_BYTES = 1_048_576;
/** How many batches or copies one statement looks at. */
const CHUNK = 200;

const EXPIRED_END = `
select max(end_offset) as "end" from event_log.partition as p join event_log.topic as t on t.name = p.topic, lateral (
  select end_offset, appended_at from event_log.batch where partition_id = p.id and end_offset > $3 order by end_offset limit ${CHUNK}
) as b
where p.topic = $1 and p.partition = $2 and appended_at < now() - t.retention_ms * interval '1 ms'`;

// `for share` locks the dead letters' rows, so that no copy survives a concurrent erasure: the erasure either comes first
// and prevents the copy, or comes second and deletes it. A replay locks these rows in the same order, so the two cannot
// deadlock.
const COPY = `
with unresolved as materialized (
  select letter_offset, coalesce(rewritten_at, time) as written_at from consumer.dead_letter
  where letter_topic = $1 and letter_partition = $2 and letter_offset >= $3 and letter_offset < $4 and ${IS_UNRESOLVED}
  order by group_id, topic, partition, "offset" for share
)
insert into event_log.dead_letter_copy (topic, partition, "offset", written_at, record)
select $1, $2, letter_offset, written_at, ($5::bytea[])[letter_offset - $3 + 1] from unresolved on conflict do nothing`;

/**
 * Copies the unresolved dead letters among a partition's expired records, and returns the offset before which the log may
 * delete.
 */
export async function copyUnresolved(
  db: Database,
  { topic, partition }: TopicPartition,
  start: bigint,
  signal: AbortSignal,
): Promise<bigint> {
  let from = start;
  for (let fetches = 0; fetches < MAX_FETCHES && !signal.aborted; fetches += 1) {
    const { rows } = await db.pool.query<{ end: string | null }>(EXPIRED_END, [topic, partition, from]);
    const { end } = rows[0]!;
    if (end === null) break;
    const fetched = await fetchRecords(db, topic, new Map([[partition, from]]), FETCH_BYTES);
    const expired = fetched.get(partition)!.records.filter(({ offset }) => offset < BigInt(end));
    // Another worker has deleted them.
    if (expired.length === 0) break;
    const to = from + BigInt(expired.length);
    const records = expired.map((record) => encodeBatch([record]));
    await db.pool.query(COPY, [topic, partition, from, to, encodeArray("bytea", records)]);
    from = to;
  }
  return from;
}

const READ = `
select "offset", record from (
  select "offset", record, row_number() over earlier as number, sum(octet_length(record)) over earlier as bytes
  from event_log.dead_letter_copy where topic = $1 and partition = $2 and "offset" >= $3 and "offset" < $4
  window earlier as (order by "offset" rows unbounded preceding) order by "offset" limit ${CHUNK}
) as ahead where number = 1 or bytes <= ${FETCH_BYTES}`;

/** Implements `Admin.readCopies`. */
export async function readCopies(
  db: Database,
  at: TopicPartition,
  from: bigint,
  to: bigint,
): Promise<readonly ReceivedRecord[]> {
  const { rows } = await db.pool.query<{ offset: string; record: Buffer }>({
    name: "event-log.copies",
    text: READ,
    values: [at.topic, at.partition, from, to],
  });
  return rows.flatMap(({ offset, record }) => decodeBatch(record, at, BigInt(offset)));
}

const DELETE_EXPIRED = `
delete from event_log.dead_letter_copy where ctid = any(array(
  select ctid from event_log.dead_letter_copy where topic = $1 and written_at < now() - $2::int8 * interval '1 ms'
  order by written_at limit ${CHUNK} for update skip locked))`;

/**
 * Deletes the copies that are older than the topic's retention. Copies are made only while the operator has set no retention
 * for dead letters, so these are left from before one was set.
 */
export async function deleteExpiredCopies(
  db: Database,
  { name, retentionMs }: Topic,
  signal: AbortSignal,
): Promise<void> {
  for (let count = CHUNK; count === CHUNK && !signal.aborted;)
    count = (await db.pool.query(DELETE_EXPIRED, [name, retentionMs])).rowCount ?? 0;
}

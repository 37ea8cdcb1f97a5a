import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Fetched } from "../consumer/partition-reader.ts";
import { type LogRange, type ReceivedRecord, type TopicPartition } from "../log.ts";
import { decodeBatch } from "./batch-format.ts";
import { PLAIN_BYTES } from "./compression.ts";
import { describeMissing, SERVER_START } from "./connections.ts";

/** How many rows of one partition a fetch looks at. */
const MAX_BATCHES = 256;

// The byte limit ($4) is applied twice. `stored` applies it to the batches' stored sizes, which PostgreSQL knows without
// reading their bytes. `plain` reads the headers of only those that fit, and applies it to their decompressed sizes.
const FETCH = `
select r.partition, r.start_offset as start, r.end_offset as "end", b.first, b.records, ${SERVER_START}
from unnest($2::int4[], $3::int8[]) as wanted (partition, next)
cross join lateral (select * from event_log.partition_range where topic = $1 and partition = wanted.partition offset 0) as r
left join lateral (
  select * from (
    select first, records, number, sum(${PLAIN_BYTES}) over (order by end_offset rows unbounded preceding) as bytes from (
      select end_offset, end_offset - record_count as first, records,
        row_number() over earlier as number, sum(octet_length(records)) over earlier as bytes
      from event_log.batch where partition_id = r.id and end_offset > wanted.next and wanted.next >= r.start_offset
      window earlier as (order by end_offset rows unbounded preceding) order by end_offset limit ${MAX_BATCHES}
    ) as stored where number = 1 or bytes <= $4
  ) as plain where number = 1 or bytes <= $4
) as b on true`;

interface FetchRow {
  readonly partition: number;
  readonly start: string;
  readonly end: string;
  readonly first: string | null;
  readonly records: Buffer | null;
  readonly serverStart: string;
}

/** What a fetch found in one partition. It has no records if `from` is at the end or out of range. */
export interface FetchedRange extends Fetched {
  readonly start: bigint;
  /** When the database server that answered started. */
  readonly serverStart: string;
}

/**
 * Reads several partitions in one statement, each from its offset: whole batches up to `maxBytes` when decompressed, but at least one.
 *
 * @throws Error if a partition does not exist.
 */
export async function fetchRecords(
  db: Database,
  topic: string,
  offsets: ReadonlyMap<number, bigint>,
  maxBytes: number,
): Promise<ReadonlyMap<number, FetchedRange>> {
  const { rows } = await db.pool.query<FetchRow>({
    name: "event-log.fetch",
    text: FETCH,
    values: [
      topic,
      encodeArray("int4", [...offsets.keys()]),
      encodeArray("int8", [...offsets.values()]),
      maxBytes,
    ],
  });
  // `splice` empties pg's result, which would otherwise keep the rows from being garbage collected (see
  // lib/postgres/db/read.ts).
  const byPartition = Map.groupBy(rows.splice(0), ({ partition }) => partition);
  return new Map(
    Array.from(offsets, ([partition, from]) => {
      const own = byPartition.get(partition);
      if (own === undefined) throw new Error(describeMissing(topic, partition));
      return [partition, toFetched({ topic, partition }, from, own)];
    }),
  );
}

function toFetched(partition: TopicPartition, from: bigint, rows: readonly FetchRow[]): FetchedRange {
  const records: ReceivedRecord[] = [];
  let next = from;
  for (const row of rows) {
    if (row.records === null) continue;
    for (const record of decodeBatch(row.records, partition, BigInt(row.first!))) {
      if (record.offset < from) continue;
      // Offsets in this log are consecutive, so a gap means that a record was lost. A consumer would pass over it, because
      // in Kafka some offsets never have a record.
      if (record.offset !== next)
        throw new Error(`the record at offset ${next} of partition ${partition.partition} is missing`);
      records.push(record);
      next += 1n;
    }
  }
  const { start, end, serverStart } = rows[0]!;
  return { from, next, start: BigInt(start), end: BigInt(end), records, serverStart };
}

const RANGES = `
select r.partition, r.start_offset as start, r.end_offset as "end", t.id
from event_log.topic as t join event_log.partition_range as r on r.topic = t.name where t.name = $1 order by r.partition`;

/** Returns the offsets of a topic's partitions. Empty if the topic does not exist. */
export async function readRanges(
  db: Database,
  topic: string,
): Promise<ReadonlyMap<number, Omit<LogRange, "committed">>> {
  const { rows } = await db.pool.query<{ partition: number; start: string; end: string; id: string }>({
    name: "event-log.ranges",
    text: RANGES,
    values: [topic],
  });
  return new Map(
    rows.map(({ partition, start, end, id }) => [
      partition,
      { start: BigInt(start), end: BigInt(end), stable: BigInt(end), topicId: id },
    ]),
  );
}

// Finds the first batch with a record at or after the time $3. Timestamps can be out of order, so the binary search uses
// running_max_timestamp, the latest timestamp up to and including a batch. That maximum may come from a batch that retention
// has deleted, so the last step scans on to the first batch whose own max_timestamp reaches the time.
const SEEK = `
with recursive search (id, low, high) as (
  select id, start_offset, end_offset from event_log.partition_range where topic = $1 and partition = $2
  union all
  select id, case when is_reached then low else middle + 1 end, case when is_reached then middle else high end
  from search, lateral (select (low + high) / 2 as middle) as halved, lateral (
    select running_max_timestamp >= $3 as is_reached from event_log.batch
    where partition_id = id and end_offset > middle order by end_offset limit 1
  ) as probed
  where low < high
)
select low, b.first, b.records from search, lateral (
  select end_offset - record_count as first, records from event_log.batch
  where partition_id = id and end_offset > low and max_timestamp >= $3 order by end_offset limit 1
) as b
where low = high`;

/** Implements `Admin.offsetAt`. */
export async function findOffsetAt(
  db: Database,
  at: TopicPartition,
  timestamp: number,
): Promise<bigint | undefined> {
  const { rows } = await db.pool.query<{ low: string; first: string; records: Buffer }>({
    name: "event-log.seek",
    text: SEEK,
    values: [at.topic, at.partition, BigInt(Math.ceil(timestamp))],
  });
  if (rows[0] === undefined) return undefined;
  const { low, first, records } = rows[0];
  return decodeBatch(records, at, BigInt(first)).find(
    (record) => record.offset >= BigInt(low) && record.timestamp >= timestamp,
  )?.offset;
}

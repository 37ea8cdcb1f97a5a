import { type StoredEvent } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { sourceMatches } from "#postgres/retention/sources.ts";

import { EVENT_COLUMNS, type EventRow, toStoredEvent } from "../event-row.ts";
import { pendingSegments } from "../log/segments.ts";
import { eventTable } from "./tables.ts";

// A move keeps a position in each log segment, so it sees every row once, also after a rewind or on a recreated topic.

/** The offsets of a log segment that are still to be copied. */
export interface Uncopied extends OffsetRange {
  readonly segment: string;
  /** The consumer group that stored them. */
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
}

/** The start of an {@link Uncopied} range, with its events. */
export interface Chunk extends Uncopied {
  /** `storedAt` is in microseconds since 1970. */
  readonly events: readonly { readonly stored: StoredEvent; readonly storedAt: bigint }[];
  /** As the checkpoint has it. All of a partition's earlier logs count as its first. */
  readonly logSince: string;
  /** False if the topic was recreated after its events were stored. */
  readonly isCurrentLog: boolean;
}

const CHUNK_OFFSETS = 1_000n;
const CHUNK_BYTES = 4 * 1024 * 1024;

/** Lists what has been stored but not copied. */
export async function listUncopied(db: Database): Promise<readonly Uncopied[]> {
  const { rows } = await db.pool.query<Omit<Uncopied, "from" | "to"> & Record<"from" | "to", string>>(
    `with ${pendingSegments("moved_offset")}
    select era as segment, group_id as "group", topic, partition, from_offset as "from", bound as "to" from segment order by era`,
  );
  return rows.map((row) => ({ ...row, from: BigInt(row.from), to: BigInt(row.to) }));
}

const IN_RANGE = `topic = $1 and partition = $2 and "offset" >= $3 and "offset" < $4`;

// The segment's bounds are read with its rows, because it may have ended since it was listed.
const READ = `
select ${EVENT_COLUMNS}, ${microsSql("stored_at")} as stored_micros, total::float8, coalesce((
  select log_since from consumer.checkpoint where topic = $1 and partition = $2 and log_since <= stored_at
), '-infinity')::text as log_since, not exists (
  select from consumer.checkpoint where topic = $1 and partition = $2 and log_since > stored_at
) as is_current
from (
  select *, sum(data_size) over (order by "offset") as total from events.event
  where ${IN_RANGE} and stored_at >= (select since from events.rollup_era where era = $5)
    and stored_at < (select until from events.rollup_era where era = $5)
) as summed
where total - data_size < ${CHUNK_BYTES} order by "offset"`;

type ChunkRow = EventRow &
  Record<"stored_micros" | "log_since", string> & { readonly total: number; readonly is_current: boolean };

/** Reads the start of a range. The chunk covers at least one offset, but may have no events. */
export async function readChunk(db: Database, range: Uncopied): Promise<Chunk> {
  const { segment, topic, partition, from } = range;
  const next = await db.pool.query<{ offset: string | null }>(
    `select min("offset") as "offset" from events.event where ${IN_RANGE}`,
    [topic, partition, from, range.to],
  );
  const first = BigInt(next.rows[0]!.offset ?? range.to);
  const end = first + CHUNK_OFFSETS < range.to ? first + CHUNK_OFFSETS : range.to;
  const { rows } = await db.pool.query<ChunkRow>(READ, [topic, partition, first, end, segment]);
  const last = rows.at(-1);
  return {
    ...range,
    to: last !== undefined && last.total >= CHUNK_BYTES ? BigInt(last.offset) + 1n : end,
    events: rows.map((row) => ({ stored: toStoredEvent(row), storedAt: BigInt(row.stored_micros) })),
    logSince: last?.log_since ?? "-infinity",
    isCurrentLog: last?.is_current ?? true,
  };
}

/** Records that a chunk is copied. Returns false, and changes nothing, if it does not start at the segment's position. */
export async function markCopied(tx: Tx, { segment, from, to }: Chunk): Promise<boolean> {
  const { rowCount } = await tx.query({
    text: "update events.rollup_era set moved_offset = $3 where era = $1 and moved_offset = $2",
    values: [segment, from, to],
  });
  return rowCount === 1;
}

/** Records that nothing is copied. */
export async function markNothingCopied(tx: Tx): Promise<void> {
  // The other users of the segments lock them in this order.
  await tx.query({ text: "select from events.rollup_era order by era for update" });
  await tx.query({ text: "update events.rollup_era set moved_offset = 0" });
}

/** Returns the earliest event time that is at or after `from`, in microseconds since 1970. */
export async function nextEventTime(db: Database, from: bigint): Promise<bigint | undefined> {
  const { rows } = await db.pool.query<{ time: string | null }>(
    `select ${microsSql("min(occurred_at)")} as time from ${await eventTable(db)} where occurred_at >= $1::timestamptz`,
    [encodeTimestamptz(from)],
  );
  return rows[0]!.time === null ? undefined : BigInt(rows[0]!.time);
}

// It counts whatever is not waiting to be copied, and so also a row that no segment covers.
const countingCopied = (table: string, without: readonly string[]): string => `
with ${pendingSegments("moved_offset")}
select count(*)::float8, ${microsSql("max(stored_at)")} as last from ${table} as event
where occurred_at >= $1::timestamptz and occurred_at < $2::timestamptz and not ${sourceMatches(without)}
  and greatest(octet_length(source), octet_length(id), octet_length(type)) <= $3 and not exists (
  select from segment where segment.topic = event.topic and segment.partition = event.partition
    and stored_at >= since and stored_at < until and "offset" >= from_offset and "offset" < bound)`;

/**
 * Counts the events of a range of time that the other store should have. `lastStoredAt` is in microseconds since 1970.
 *
 * @param maxBytes the longest source, id or type that it accepts.
 * @param without patterns for the sources to leave out.
 */
export async function countCopied(
  db: Database,
  from: bigint,
  before: bigint,
  maxBytes: number,
  without: readonly string[] = [],
): Promise<{ readonly count: number; readonly lastStoredAt: bigint }> {
  const values = [encodeTimestamptz(from), encodeTimestamptz(before), maxBytes];
  const text = countingCopied(await eventTable(db), without);
  const { count, last } = (await db.pool.query<{ count: number; last: string | null }>(text, values))
    .rows[0]!;
  return { count, lastStoredAt: BigInt(last ?? 0) };
}

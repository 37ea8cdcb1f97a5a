import { type LogPosition } from "#core/event.ts";
import { type OffsetRange, type PartitionRange } from "#core/store/log.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { type LogStarts } from "../log/positions.ts";

// Retention records the offsets of events before it removes them, so an offset in an expired range may still be stored.

/** SQL expressions for the fields of a `PartitionRange`. */
type RangeSql = Readonly<Record<keyof PartitionRange, string>>;

/** SQL: a FROM item and condition for the ranges that overlap or touch a range. It reads no others, except one. */
function touching({ topic, partition, logSince, from, to }: RangeSql): string {
  const ofLog = `consumer.expired_range where topic = ${topic} and partition = ${partition} and log_since = ${logSince}::timestamptz`;
  return `${ofLog} and to_offset >= ${from} and from_offset <= ${to}
    and to_offset <= coalesce((select min(to_offset) from ${ofLog} and to_offset > ${to}), ${to})`;
}

/** SQL: the expired offsets within a range, as an int8multirange. */
export function expiredWithin(range: RangeSql): string {
  return `(select coalesce(range_agg(int8range(from_offset, to_offset)), '{}') * int8multirange(int8range(${range.from}, ${range.to}))
    from ${touching(range)})`;
}

/** SQL condition: one offset has expired. The arguments must not refer to columns by the table's own names. */
function isExpired({ offset, ...log }: Omit<RangeSql, "from" | "to"> & { readonly offset: string }): string {
  return `not isempty(${expiredWithin({ ...log, from: offset, to: `${offset} + 1` })})`;
}

/** Returns whether a position is in an expired range of the log that began at `logSince`. */
export async function hasExpired(
  db: Database,
  { topic, partition, offset }: LogPosition,
  logSince: string,
  signal: AbortSignal,
): Promise<boolean> {
  const text = `select where ${isExpired({ topic: "$1", partition: "$2", offset: "$3::int8", logSince: "$4" })}`;
  return (
    (
      await read(
        db,
        { name: "expired-ranges.has", text, values: [topic, partition, offset, logSince] },
        signal,
      )
    ).length > 0
  );
}

/** Formats ranges as an int8multirange. */
export function toMultirange(ranges: readonly OffsetRange[]): string {
  return `{${ranges.map(({ from, to }) => `[${from},${to})`).join(",")}}`;
}

const RECORD = `
with old as (
  delete from ${touching({ topic: "$1", partition: "$2", logSince: "$3", from: "lower($4::int8multirange)", to: "upper($4::int8multirange)" })}
  returning int8range(from_offset, to_offset) as span
)
insert into consumer.expired_range (topic, partition, log_since, from_offset, to_offset)
select $1, $2, $3::timestamptz, lower(span), upper(span)
from unnest($4::int8multirange + (select coalesce(range_agg(span), '{}') from old)) as span`;

/** Adds offsets to the expired ranges of a log, merging them with their neighbours. */
export async function recordExpired(
  tx: Tx,
  { topic, partition, logSince }: Omit<PartitionRange, "from" | "to">,
  ranges: readonly OffsetRange[],
): Promise<void> {
  if (ranges.length === 0) return;
  await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.expired-ranges'))" });
  await tx.query({ text: RECORD, values: [topic, partition, logSince, toMultirange(ranges)] });
}

const BATCH_SIZE = 10_000;

const FORGET = `
delete from consumer.expired_range where ctid = any(array(
  select expired.ctid from consumer.expired_range as expired join consumer.checkpoint using (topic, partition)
  where topic = $1 and partition = $2 and (to_offset <= $3 or expired.log_since < checkpoint.log_since)
  limit ${BATCH_SIZE} for update of expired skip locked))`;

/** Deletes the ranges whose records the log no longer has. */
export async function forgetExpired(
  db: Database,
  { topic, starts }: LogStarts,
  signal: AbortSignal,
): Promise<void> {
  for (const [partition, { start }] of starts) {
    for (let count: number | null = BATCH_SIZE; count === BATCH_SIZE && !signal.aborted;)
      ({ rowCount: count } = await db.pool.query({ text: FORGET, values: [topic, partition, start] }));
  }
}

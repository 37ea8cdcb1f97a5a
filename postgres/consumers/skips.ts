import { encodeArray } from "../db/binary-format.ts";
import { findUnaccounted, type OffsetRange, type ConsumedRange } from "../accounting/log-audit.ts";
import { type Tx } from "../db/tx.ts";

/** A partition as a group reads it. */
export type GroupPartition = Pick<ConsumedRange, "group" | "topic" | "partition" | "logSince">;

/** Why a checkpoint passed offsets without a record (the column consumer.skip.kind). */
export type SkipKind =
  /** Control records, aborted transactions, what compaction took. */
  | "NO_RECORD"
  /** They left the log before they were read. */
  | "LOST"
  /** A group without a checkpoint here began at the offset that it had committed. */
  | "ELSEWHERE"
  /** A restart of the group passed them. */
  | "RESTART";

/** Offsets that a checkpoint passes without a record. */
export interface Skip<K extends SkipKind = SkipKind> {
  readonly from: bigint;
  /** One past the last; above `from`. */
  readonly to: bigint;
  readonly kind: K;
}

// The same range again, after a lost COMMIT or in other portions, is the same row; unless that is of another log. Where the log
// itself begins in this transaction, the skip is not from before it.
const INSERT_SKIPS = `
insert into consumer.skip as known (group_id, topic, partition, from_offset, to_offset, kind, recorded_at)
select $1, $2, $3, skip.*, greatest(now(), $7) from unnest($4::int8[], $5::int8[], $6::text[]) as skip
on conflict (group_id, topic, partition, from_offset) do update
set to_offset = excluded.to_offset, kind = case when known.recorded_at < $7 then excluded.kind else known.kind end,
  recorded_at = case when known.recorded_at < $7 then excluded.recorded_at else known.recorded_at end
where known.recorded_at < $7 or known.to_offset < excluded.to_offset`;

/** Writes a row for each range of a claim's partition that brought no record. */
export async function insertSkips(
  tx: Tx,
  { group, topic, partition, logSince }: GroupPartition,
  skips: readonly Skip[],
): Promise<void> {
  if (skips.length === 0) return;
  await tx.query({
    name: "accounting.skips",
    text: INSERT_SKIPS,
    values: [
      group,
      topic,
      partition,
      encodeArray(
        "int8",
        skips.map(({ from }) => from),
      ),
      encodeArray(
        "int8",
        skips.map(({ to }) => to),
      ),
      encodeArray(
        "text",
        skips.map(({ kind }) => kind),
      ),
      logSince,
    ],
  });
}

// What is left of those that reach beyond the stretch keeps its time. Those of another log count for nothing and go.
const TRIM_SKIPS = `
with cut as (
  delete from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5::int8 and to_offset > $4::int8
  returning *
)
insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind, recorded_at)
select group_id, topic, partition, rest.from_offset, rest.to_offset, kind, recorded_at
from cut cross join lateral (values (cut.from_offset, $4::int8), ($5::int8, cut.to_offset)) as rest (from_offset, to_offset)
where rest.from_offset < rest.to_offset and recorded_at >= $6::timestamptz`;

/** Takes back what was said of a stretch that is read after all: what it has no record for is then to be written anew. */
export async function trimSkips(
  tx: Tx,
  { group, topic, partition, logSince }: GroupPartition,
  { from, to }: OffsetRange,
): Promise<void> {
  await tx.query({
    name: "skips.cut",
    text: TRIM_SKIPS,
    values: [group, topic, partition, from, to, logSince],
  });
}

/**
 * Writes that a stretch is not read, except for what is accounted for already: that was read before, by whatever checkpoint.
 * Answers how many offsets were not.
 */
export async function skipUnaccounted(tx: Tx, range: ConsumedRange, kind: SkipKind): Promise<bigint> {
  const skips = (await findUnaccounted(tx, range)).map((each): Skip => ({ ...each, kind }));
  await insertSkips(tx, range, skips);
  return skips.reduce((offsets, { from, to }) => offsets + to - from, 0n);
}

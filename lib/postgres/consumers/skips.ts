import { type OffsetRange } from "#core/store/log.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { encodeArray } from "../db/encoding/binary-format.ts";
import { findUnaccounted, type ConsumedRange } from "../accounting/log-audit.ts";
import { IS_UNACKNOWLEDGED_SKIP } from "../accounting/unacknowledged-skips.ts";
import { toMultirange } from "../retention/expired-ranges.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";

/** A partition and the group that reads it. */
export type GroupPartition = Pick<ConsumedRange, "group" | "topic" | "partition" | "logSince">;

/** Why a checkpoint advanced past offsets without storing a record (the column consumer.skip.kind). */
export type SkipKind =
  /** Control records and aborted transactions. */
  | "NO_RECORD"
  /** Retention or compaction deleted the records before they were read. */
  | "LOST"
  /** The group had no checkpoint in this database and started at its committed offset. */
  | "ELSEWHERE"
  /** A restart of the group jumped over them. */
  | "RESTART";

/** An offset range that a checkpoint advances past without storing a record. */
export interface Skip<K extends SkipKind = SkipKind> {
  readonly from: bigint;
  /** Exclusive, and greater than `from`. */
  readonly to: bigint;
  readonly kind: K;
}

/** Records that a group has passed without reading them. A reset to before them stores them, if the log still has them. */
export interface SkippedRange extends Skip<"RESTART" | "ELSEWHERE"> {
  readonly partition: number;
  /** The group was moved back, and has not reached the end of the range again. */
  readonly isAhead: boolean;
  readonly isAcknowledged: boolean;
}

// The subquery keeps the planner to skip_unread_idx, because there can be millions of NO_RECORD skips.
const SKIPPED = `
select partition, from_offset as from, to_offset as to, kind, (next_offset < to_offset) is true as "isAhead",
  not ${IS_UNACKNOWLEDGED_SKIP} as "isAcknowledged"
from (select * from consumer.skip where group_id = $1 and kind in ('RESTART', 'ELSEWHERE') offset 0) as skip
join consumer.checkpoint using (group_id, topic, partition)
where topic = $2 and recorded_at >= log_since order by partition, from_offset`;

/** Lists a group's skipped ranges in the current log of a topic, by partition and offset. */
export async function listSkipped(
  db: Database,
  { group, topic }: Pick<GroupPartition, "group" | "topic">,
  signal?: AbortSignal,
): Promise<readonly SkippedRange[]> {
  type Row = Omit<SkippedRange, "from" | "to"> & Record<"from" | "to", string>;
  const rows = await read<Row>(db, { name: "skips.list", text: SKIPPED, values: [group, topic] }, signal);
  return rows.map((row) => ({ ...row, from: BigInt(row.from), to: BigInt(row.to) }));
}

// Writing a range again, after an unknown commit or with different batch boundaries, extends the existing row. A row
// from an earlier log is replaced. If the log starts in this transaction, greatest() keeps the skip from appearing
// older than it.
const INSERT_SKIPS = `
insert into consumer.skip as known (group_id, topic, partition, from_offset, to_offset, kind, recorded_at)
select $1, $2, $3, skip.*, greatest(now(), $7) from unnest($4::int8[], $5::int8[], $6::text[]) as skip
on conflict (group_id, topic, partition, from_offset) do update
set to_offset = excluded.to_offset, kind = case when known.recorded_at < $7 then excluded.kind else known.kind end,
  recorded_at = case when known.recorded_at < $7 then excluded.recorded_at else known.recorded_at end
where known.recorded_at < $7 or known.to_offset < excluded.to_offset`;

/** Records skips for a partition. */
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

// The parts outside the range keep their times. Overlapping skips from an earlier log no longer count and are
// deleted.
const TRIM_SKIPS = `
with cut as (
  delete from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5::int8 and to_offset > $4::int8
  returning *
)
insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind, recorded_at, acknowledged_at)
select group_id, topic, partition, lower(rest), upper(rest), kind, recorded_at, acknowledged_at
from cut, unnest(int8multirange(int8range(from_offset, to_offset)) - (int8multirange(int8range($4, $5)) - $7::int8multirange)) as rest
where recorded_at >= $6::timestamptz`;

/**
 * Removes a range from the recorded skips because it is being read after all. The caller records any gaps in it again.
 *
 * @param kept parts of the range that cannot be read, and so keep their skips.
 */
export async function trimSkips(
  tx: Tx,
  { group, topic, partition, logSince }: GroupPartition,
  { from, to }: OffsetRange,
  kept: readonly OffsetRange[] = [],
): Promise<void> {
  await tx.query({
    name: "skips.cut",
    text: TRIM_SKIPS,
    values: [group, topic, partition, from, to, logSince, toMultirange(kept)],
  });
}

/**
 * Records a skip for every part of a range that is not accounted for yet, under any checkpoint. Returns the number of
 * offsets skipped.
 */
export async function skipUnaccounted(
  tx: Tx,
  store: EventWriter<Tx>,
  range: ConsumedRange,
  kind: SkipKind,
): Promise<bigint> {
  const skips = (await findUnaccounted(tx, store, range)).map((each): Skip => ({ ...each, kind }));
  await insertSkips(tx, range, skips);
  return skips.reduce((offsets, { from, to }) => offsets + to - from, 0n);
}

import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

// A log segment is a period in which each offset of a log partition is stored at most once. A new segment starts when
// the consumer group is rewound or the topic is recreated. Derived data (rollups, row groups) keeps a position in each
// segment, and so sees every row exactly once. Segments are the rows of events.rollup_era, identified by its `era`
// column. They are unrelated to Kafka's segment files.

/** The columns that hold a position in each segment: for rollups, for row groups and for a move to OpenSearch. */
export type PositionColumn = "next_offset" | "grouped_offset" | "moved_offset";

/** A range of offsets in a segment that has not been processed yet. */
export interface SegmentRange {
  readonly segment: string;
  readonly topic: string;
  readonly partition: number;
  /** The half-open range to process now. */
  readonly from: bigint;
  readonly to: bigint;
  /** One past the segment's last stored offset. */
  readonly end: bigint;
  /** The bounds on the rows' `stored_at`, in PostgreSQL's text format. */
  readonly since: string;
  readonly until: string;
}

interface SegmentRow extends Omit<SegmentRange, "from" | "to" | "end"> {
  readonly position: string;
  /** Null if nothing was ever stored or the checkpoint is gone. */
  readonly bound: string | null;
}

// The lock keeps a segment from ending while its rows are read. Whoever ends one must wait, so rows of the next segment
// are never seen here.
const lockSegments = (position: PositionColumn): string => `
select era as segment, era.topic, era.partition, era.${position} as position, since::text, until::text, coalesce(end_offset, checkpoint.next_offset) as bound
from events.rollup_era as era left join consumer.checkpoint using (group_id, topic, partition)
where end_offset is null or era.${position} < end_offset
order by segment for update of era`;

/**
 * Returns each segment's range past a position, sharing a total of `offsets` evenly between them. No segment can end
 * until the transaction does.
 */
export async function lockPendingRanges(
  tx: Tx,
  position: PositionColumn,
  offsets: number,
): Promise<readonly SegmentRange[]> {
  const { rows } = await tx.query<SegmentRow>({ name: `segments.${position}`, text: lockSegments(position) });
  const segments = rows.flatMap(({ position: from, bound, ...segment }) =>
    // A segment that starts at its checkpoint's offset has no rows until the checkpoint advances.
    bound === null || BigInt(bound) < BigInt(from)
      ? []
      : [{ ...segment, from: BigInt(from), end: BigInt(bound) }],
  );
  const share = BigInt(Math.max(Math.floor(offsets / countPending(segments)), 1));
  return segments.map((range) => ({
    ...range,
    to: range.end - range.from > share ? range.from + share : range.end,
  }));
}

/** The total number of offsets past a position in all segments. */
export async function countPendingOffsets(db: Database, position: PositionColumn): Promise<number> {
  const { rows } = await db.pool.query<{ offsets: string }>({
    name: `segments.pending.${position}`,
    text: `with ${pendingSegments(position)} select coalesce(sum(bound - from_offset), 0) as offsets from segment`,
  });
  return Number(rows[0]!.offsets);
}

/**
 * SQL: a CTE `segment (era, topic, partition, from_offset, bound, since, until, summed_at)` of the segments with rows past a
 * position. Takes no locks.
 */
export function pendingSegments(position: PositionColumn): string {
  return `segment as materialized (
  select era.era, group_id, topic, partition, era.${position} as from_offset, coalesce(end_offset, checkpoint.next_offset) as bound, since, until, summed_at
  from events.rollup_era as era left join consumer.checkpoint using (group_id, topic, partition)
  where era.${position} < coalesce(end_offset, checkpoint.next_offset)
)`;
}

/**
 * SQL: a FROM item with the rows in a time range that the given segments have past their position. `offset 0` makes
 * PostgreSQL look up each segment's rows instead of joining against all events. `all` keeps it from looking them up by
 * time, which may select nearly every event.
 */
export function pendingRows(
  columns: string,
  segments: string,
  { first, end }: { readonly first: string; readonly end: string },
): string {
  return `(${segments}) as pending cross join lateral (
    select ${columns} from events.event
    where event.partition = pending.partition and "offset" >= from_offset and "offset" < bound and event.topic = pending.topic
      and stored_at >= since and stored_at < until and occurred_at >= all (array[${first}]) and occurred_at < all (array[${end}])
    offset 0
  ) as stored`;
}

/** SQL: whether the row `event` is below a position in its segment. */
export function isProcessed(position: PositionColumn): string {
  return `exists (
    select from events.rollup_era as era where era.topic = event.topic and era.partition = event.partition
      and event.stored_at >= era.since and event.stored_at < era.until and event."offset" < era.${position})`;
}

/** The number of segments with pending rows, but at least 1. */
export function countPending(ranges: readonly Pick<SegmentRange, "from" | "end">[]): number {
  return Math.max(ranges.filter(({ from, end }) => from < end).length, 1);
}

/** SQL: a CTE `offset_range` with one row per {@link SegmentRange}, from parameters $1 to $8. */
export const RANGES = `offset_range as (
  select * from unnest($1::int8[], $2::text[], $3::int4[], $4::int8[], $5::int8[], $6::int8[], $7::timestamptz[], $8::timestamptz[])
    as offset_range (era, topic, partition, from_offset, to_offset, bound, since, until)
)`;

/** The parameter values for {@link RANGES}. */
export function rangeValues(ranges: readonly SegmentRange[]): unknown[][] {
  const list = <T>(valueOf: (each: SegmentRange) => T): T[] => ranges.map(valueOf);
  return [
    list(({ segment }) => segment),
    list(({ topic }) => topic),
    list(({ partition }) => partition),
    list(({ from }) => from),
    list(({ to }) => to),
    list(({ end }) => end),
    list(({ since }) => since),
    list(({ until }) => until),
  ];
}

/** SQL: the rows of each range, to follow `from offset_range cross join lateral (select …`. */
export const ROWS_OF_RANGE = `from events.event
    where event.partition = offset_range.partition and "offset" >= from_offset and "offset" < to_offset
      and event.topic = offset_range.topic and stored_at >= since and stored_at < until`;

/** Implements `EventWriter.lockLog`. Moving a checkpoint fires a trigger that could otherwise deadlock with this file's work. */
export async function lockLog(tx: Tx): Promise<void> {
  await tx.query({ text: "select from events.rollup_era where end_offset is null order by era for update" });
}

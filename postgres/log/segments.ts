import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";

// Of one partition of the log no offset has two rows, as long as its group neither goes back nor meets another log: each such stretch of time is
// an era (events.rollup_era). What is derived from the rows keeps a position in each era, and so has every row once.

/** A position that is kept in each era: of the sums by hour, and of the row groups. */
export type PositionColumn = "next_offset" | "grouped_offset";

/** Rows of an era that are still to come to. */
export interface SegmentRange {
  readonly segment: string;
  readonly topic: string;
  readonly partition: number;
  /** The first offset, and the one after the last that is looked at now. */
  readonly from: bigint;
  readonly to: bigint;
  /** One past the last that is stored. */
  readonly end: bigint;
  /** When the transactions began that stored the rows, as PostgreSQL writes a time. */
  readonly since: string;
  readonly until: string;
}

interface SegmentRow extends Omit<SegmentRange, "from" | "to" | "bound"> {
  readonly position: string;
  /** Null where nothing was ever stored, or nobody stores any more. */
  readonly bound: string | null;
}

// Locked, so that no era ends while its rows are read: whoever ends one waits for that, and what it lets come afterwards is
// not seen here.
const lockSegments = (position: PositionColumn): string => `
select era, era.topic, era.partition, era.${position} as position, since::text, until::text, coalesce(end_offset, checkpoint.next_offset) as bound
from events.rollup_era as era left join consumer.checkpoint using (group_id, topic, partition)
where end_offset is null or era.${position} < end_offset
order by era for update of era`;

/** What each era has beyond a position; `offsets` at most of all of them together, evenly. Until the transaction ends no era does. */
export async function lockPendingRanges(
  tx: Tx,
  position: PositionColumn,
  offsets: number,
): Promise<readonly SegmentRange[]> {
  const { rows } = await tx.query<SegmentRow>({ name: `eras.${position}`, text: lockSegments(position) });
  const segments = rows.flatMap(({ position: from, bound, ...segment }) =>
    // An era that began at its checkpoint's offset is at its end until that moves.
    bound === null || BigInt(bound) < BigInt(from)
      ? []
      : [{ ...era, from: BigInt(from), bound: BigInt(bound) }],
  );
  const each = BigInt(Math.max(Math.floor(offsets / countPending(segments)), 1));
  return segments.map((era) => ({ ...era, to: era.bound - era.from > each ? era.from + each : era.bound }));
}

/** How many offsets all eras have beyond a position. */
export async function countPendingOffsets(db: Database, position: PositionColumn): Promise<number> {
  const { rows } = await db.pool.query<{ offsets: string }>({
    name: `eras.behind.${position}`,
    text: `with ${pendingSegments(position)} select coalesce(sum(bound - from_offset), 0) as offsets from era`,
  });
  return Number(rows[0]!.offsets);
}

/** SQL: the eras that have rows beyond a position, as `era (topic, partition, from_offset, bound, since, until, summed_at)`. Locks nothing. */
export function pendingSegments(position: PositionColumn): string {
  return `era as materialized (
  select topic, partition, era.${position} as from_offset, coalesce(end_offset, checkpoint.next_offset) as bound, since, until, summed_at
  from events.rollup_era as era left join consumer.checkpoint using (group_id, topic, partition)
  where era.${position} < coalesce(end_offset, checkpoint.next_offset)
)`;
}

/**
 * SQL: columns of the rows of a stretch of time that some of these eras have beyond the position. `offset 0` keeps the planner from reading all
 * events to join them with the eras: of each era the rows are looked up. `all` keeps it from looking them up by their time, which may be that of
 * nearly all events.
 */
export function pendingRows(
  columns: string,
  segments: string,
  { first, end }: { readonly first: string; readonly end: string },
): string {
  return `(${segments}) as behind cross join lateral (
    select ${columns} from events.event
    where event.partition = behind.partition and "offset" >= from_offset and "offset" < bound and event.topic = behind.topic
      and stored_at >= since and stored_at < until and occurred_at >= all (array[${first}]) and occurred_at < all (array[${end}])
    offset 0
  ) as stored`;
}

/** How many eras have rows to come to; 1 where none has. */
export function countPending(ranges: readonly Pick<SegmentRange, "from" | "bound">[]): number {
  return Math.max(ranges.filter(({ from, end: bound }) => from < bound).length, 1);
}

/** SQL: the stretches as `stretch (era, topic, partition, from_offset, to_offset, bound, since, until)`, by the parameters $1 to $8. */
export const RANGES = `stretch as (
  select * from unnest($1::int8[], $2::text[], $3::int4[], $4::int8[], $5::int8[], $6::int8[], $7::timestamptz[], $8::timestamptz[])
    as stretch (era, topic, partition, from_offset, to_offset, bound, since, until)
)`;

/** The values of {@link RANGES}. */
export function rangeValues(ranges: readonly SegmentRange[]): unknown[][] {
  const list = <T>(valueOf: (each: SegmentRange) => T): T[] => ranges.map(valueOf);
  return [
    list(({ segment: era }) => era),
    list(({ topic }) => topic),
    list(({ partition }) => partition),
    list(({ from }) => from),
    list(({ to }) => to),
    list(({ end: bound }) => bound),
    list(({ since }) => since),
    list(({ until }) => until),
  ];
}

/** SQL, behind `from stretch cross join lateral (select …`: the rows of each stretch. */
export const ROWS_OF_RANGE = `from events.event
    where event.partition = stretch.partition and "offset" >= from_offset and "offset" < to_offset
      and event.topic = stretch.topic and stored_at >= since and stored_at < until`;

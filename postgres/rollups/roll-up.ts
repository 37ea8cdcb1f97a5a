import { countPending, ROWS_OF_RANGE, RANGES, lockPendingRanges, rangeValues } from "../log/segments.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";

/** What one step of summing up came to. */
export interface RollUpResult {
  /** Rows that it added to the sums. */
  readonly rows: number;
  /** Offsets that it left to the next step: 0 where the sums have everything that is stored. */
  readonly lag: number;
}

/**
 * Rows that one step adds, and offsets that it looks at, of all partitions: where the log has holes, there are fewer rows. Not many
 * more than the rows, as PostgreSQL may read all of them to find the first.
 */
const STEP_ROWS = 50_000;
const STEP_OFFSETS = 100_000;

/** Types, and sources, that an hour keeps apart. */
export const MAX_VALUES = 500;
/** Of a type and of a source, in bytes: the most that ingest takes. What is longer is not kept apart. */
const MAX_BYTES = 1_024;

// What has a sum keeps it. What is new gets one while there is room in its hour, the most frequent first; beyond that it is not
// kept apart. So nothing that has had a sum of its own ever goes without.
const ADD = `
with ${RANGES}, found as materialized (
  select era, stored.* from stretch cross join lateral (
    select "offset", date_bin('1 hour', occurred_at, '2000-01-01Z') as hour, coalesce((severity + 3) / 4, 0) as severity,
      case when octet_length(type) <= ${MAX_BYTES} then type else '' end as type,
      case when octet_length(source) <= ${MAX_BYTES} then source else '' end as source
    ${ROWS_OF_RANGE}
    order by "offset" limit $9
  ) as stored
), delta as materialized (
  select case grouping(type, source) when 1 then 1 when 2 then 2 else 0 end as kind, hour, coalesce(type, source, '') as value,
    severity, count(*) as n
  from found group by grouping sets ((hour, severity), (hour, severity, type), (hour, severity, source))
), named as materialized (
  select kind, hour, value, sum(n) as n, exists (
    select from events.rollup as held where held.kind = delta.kind and held.hour = delta.hour and held.value = delta.value
  ) as known
  from delta where value <> '' group by kind, hour, value
), room as (
  select kind, hour, ${MAX_VALUES} - (
    select count(distinct value) from events.rollup as held where held.kind = fresh.kind and held.hour = fresh.hour and value <> ''
  ) as left_over
  from (select distinct kind, hour from named where not known) as fresh
), apart as (
  select kind, hour, value
  from (select named.*, row_number() over (partition by kind, hour, known order by n desc, value) as place from named) as placed
  left join room using (kind, hour) where known or place <= left_over
), added as (
  insert into events.rollup as held (kind, hour, value, severity, count)
  select kind, hour, coalesce(apart.value, '') as kept, severity, sum(delta.n)
  from delta left join apart using (kind, hour, value) group by kind, hour, kept, severity
  on conflict (kind, hour, value, severity) do update set count = held.count + excluded.count
), reached as (
  select era, bound, count(found."offset") as rows,
    case when count(found."offset") < $9 then to_offset else max(found."offset") + 1 end as next_offset
  from stretch left join found using (era) group by era, bound, to_offset
), moved as (
  update events.rollup_era as held
  set next_offset = reached.next_offset, summed_at = case when reached.next_offset = bound then now() else summed_at end
  from reached where held.era = reached.era
)
select coalesce(sum(rows), 0)::int as rows, coalesce(sum(bound - next_offset), 0)::text as lag from reached`;

/**
 * Adds to the sums by hour what was stored since, or a portion of that, and moves the positions past it, in one transaction:
 * however it ends, each row is in the sums once or is still to come. undefined where another process is at it.
 */
export async function rollUp(db: Database): Promise<RollUpResult | undefined> {
  return transaction(db, async (tx) => {
    const lock = await tx.query<{ held: boolean }>({
      text: "select pg_try_advisory_xact_lock(hashtext('weir.rollups')) as held",
    });
    if (!lock.rows[0]!.held) return undefined;
    const ranges = await lockPendingRanges(tx, "next_offset", STEP_OFFSETS);
    const { rows } = await tx.query<{ rows: number; lag: string }>({
      name: "roll-up.add",
      text: ADD,
      values: [...rangeValues(ranges), Math.ceil(STEP_ROWS / countPending(ranges))],
    });
    return { rows: rows[0]!.rows, lag: Number(rows[0]!.lag) };
  });
}

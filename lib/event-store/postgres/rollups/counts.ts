import { pendingSegments, pendingRows } from "../log/segments.ts";

/** The maximum number of offsets not yet rolled up that a read counts directly: about 100 ms of work. */
export const MAX_TAIL = 100_000;

/** The values of events.rollup.kind: counts of all events, per type, and per source. */
export const KINDS = { all: 0, type: 1, source: 2 } as const;

/**
 * The kind of the counts of untracked types, which have no severity. Only the list of types reads them, so that their
 * number cannot slow down a summary.
 */
export const UNTRACKED_TYPE_KIND = 3;

/** What to count. The times are SQL expressions of type timestamptz, such as `$1::timestamptz`. */
export interface CountedRange {
  readonly kinds: readonly (keyof typeof KINDS)[];
  /** The start of the first whole hour. */
  readonly firstHour: string;
  /** The end of the last whole hour. */
  readonly endHour: string;
}

/** SQL: the hourly rollups of a range. */
export function hourlyRollups({ kinds, firstHour, endHour }: CountedRange): string {
  return selectRollups("rollup", "hour", kinds, [firstHour, endHour]);
}

/**
 * SQL: like {@link hourlyRollups}, but uses daily rollups for the whole days from `first` to `end`. There must be at
 * least one.
 */
export function dailyRollups(
  { kinds, firstHour, endHour }: CountedRange,
  { first, end }: { readonly first: string; readonly end: string },
): string {
  return [
    selectRollups("rollup", "hour", kinds, [firstHour, first]),
    selectRollups("rollup_day", "day", kinds, [first, end]),
    selectRollups("rollup", "hour", kinds, [end, endHour]),
  ].join(" union all ");
}

function selectRollups(
  table: string,
  timeColumn: string,
  kinds: CountedRange["kinds"],
  [from, before]: readonly [string, string],
): string {
  return `select kind, ${timeColumn}, value, case when severity > 0 then severity * 4 - 3 end, count from events.${table}
  where kind in (${kinds.map((kind) => KINDS[kind]).join(", ")}) and ${timeColumn} >= ${from} and ${timeColumn} < ${before}`;
}

/**
 * SQL: the start of a statement that counts events in whole hours. It defines two CTEs, which share one snapshot, so
 * nothing is counted twice or missed.
 * - `counted (kind, hour, value, severity, n)` counts each event once per kind. Rows from rollups have the lowest
 *   severity of their range.
 * - `lag (offsets, staleness)` describes the events not yet rolled up. `counted` includes them unless `offsets` exceeds
 *   {@link MAX_TAIL}. In that case the counts are `staleness` milliseconds old, or null if the rollups never caught up.
 *
 * @param rollups A query for the rollups of the range.
 */
export function countedRows(range: CountedRange, rollups: string = hourlyRollups(range)): string {
  const { kinds, firstHour, endHour } = range;
  const values = kinds.map((kind) => `(${KINDS[kind]}, ${VALUES[kind]})`).join(", ");
  const recent = `select segment.* from segment, lag where offsets <= ${MAX_TAIL}`;
  const stored = pendingRows("occurred_at, type, source, severity", recent, {
    first: firstHour,
    end: endHour,
  });
  return `
with ${pendingSegments("next_offset")}, lag as materialized (
  select coalesce(sum(bound - from_offset), 0) as offsets,
    case when bool_and(summed_at is not null) then extract(epoch from clock_timestamp() - min(summed_at)) * 1000 end as staleness
  from segment
), counted (kind, hour, value, severity, n) as (
  ${rollups}
  union all
  select kind, date_bin('1 hour', occurred_at, '2000-01-01Z'), value, severity, 1
  from ${stored} cross join lateral (values ${values}) as one (kind, value)
)`;
}

const VALUES = { all: "''", type: "type", source: "source" } as const;

import type pg from "pg";

import { SEVERITY_RANGE } from "../event-row.ts";
import { createParameters } from "../db/parameters.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type RollupFilter, rollupFilter } from "./filter.ts";
import { hoursBetween, matchedRollups, newestHour, wholeHours } from "./matches.ts";
import { type SearchQuery } from "../search/planner/plan.ts";
import { storeStatistics } from "../search/planner/statistics.ts";
import { timeRangeOf } from "../search/planner/time-range.ts";

/** The lengths that intervals may have. */
export interface IntervalScale {
  /** In seconds, shortest first. */
  readonly intervals: readonly number[];
  /** How many intervals there may be. */
  readonly maxBuckets: number;
}

/** Events of a range of severity in an interval. */
export interface HistogramRow {
  /** The length of the interval in seconds. */
  readonly interval: string;
  /** How many such intervals after 1970 it begins. */
  readonly bucket: string;
  /** The number that the range begins with; null: of events without severity. */
  readonly severity: number | null;
  readonly count: string;
}

/**
 * What the sums by hour answer of the events that match, counted by intervals of the shortest length of the ladder that makes
 * few enough, in order; empty where none matches. It is as exact as counting the events. undefined where the sums cannot tell:
 * of conditions on other than time, ranges of severity, and either type or source; of intervals that are shorter than an hour; and
 * for the reasons of {@link matchedRollups}.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function histogramFromRollups(
  db: Database,
  { filter, now }: SearchQuery,
  { intervals, maxBuckets }: IntervalScale,
  signal?: AbortSignal,
): Promise<readonly HistogramRow[] | undefined> {
  const rollupConditions = rollupFilter(filter, now);
  if (rollupConditions === undefined) return undefined;
  const { firstHour, endHour } = wholeHours(rollupConditions.bounds);
  // Intervals of half an hour are few enough for certain.
  if (firstHour !== undefined && hoursBetween(firstHour, endHour ?? newestHour(now)) + 2 <= maxBuckets / 2)
    return undefined;
  // Days are fewer to go through than hours, where the events are of so many that it will be days.
  const { from, before } = timeRangeOf(filter, now);
  const months = (await storeStatistics(db)).months.filter(
    (month) => month.before > from && month.from < before,
  );
  for (const unit of months.length >= MIN_MONTHS_FOR_DAYS ? [24, 1] : [1]) {
    const statement = countBy(unit, rollupConditions, now, { intervals, maxBuckets });
    const rows = await read<HistogramRow & { readonly answers: boolean }>(db, statement, signal);
    if (rows[0]!.answers) return rows.filter(({ interval }) => interval !== null);
  }
  return undefined;
}

/** Months with events, from which on these are of more than sixty days, nearly always. */
const MIN_MONTHS_FOR_DAYS = 3;

/** Counts by intervals of whole units, each some hours long; it answers only where half a unit would make too many intervals. */
function countBy(
  unit: number,
  rollupConditions: RollupFilter,
  now: number,
  { intervals, maxBuckets }: IntervalScale,
): pg.QueryConfig {
  const parameters = createParameters();
  const { bind } = parameters;
  const seconds = unit * 3_600;
  const by = { start: `date_bin('${unit} hours', hour, '1970-01-01Z')`, severity: SEVERITY_RANGE };
  const rollups = matchedRollups(
    { filter: rollupConditions, kind: rollupConditions.kind, by, isByDay: unit === 24, now },
    parameters,
  );
  const whole = intervals
    .filter((interval) => interval % seconds === 0)
    .map((interval) => interval / seconds);
  const text = `${rollups}, line as (
  select (extract(epoch from start) / ${seconds})::int8 as unit, severity, n from matched
), span as (select min(unit) as first, max(unit) as last from line), width as (
  select interval from span, unnest(${bind(whole, "int8[]")}) as interval
  where floor(last / interval::float8) - floor(first / interval::float8) < ${bind(maxBuckets, "int8")} order by interval limit 1
), answer as (
  select is_exact, first is null as is_none, exists (select from width) and (last - first) * 2 > ${bind(maxBuckets, "int8")} as is_wide
  from told, span
)
select is_exact and (is_none or is_wide) as answers, interval * ${seconds} as interval, bucket, severity, count
from answer left join (
  select interval, floor(unit / interval::float8)::int8 as bucket, severity, sum(n)::int8 as count
  from line, width group by 1, 2, 3
) as bar on is_exact and is_wide order by bucket`;
  return parameters.statement(text);
}

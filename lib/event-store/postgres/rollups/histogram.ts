import type pg from "pg";

import { type SearchQuery } from "#core/store/search.ts";
import { DAY_MS, HOUR_SECONDS } from "#core/time-units.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { timeRangeOf } from "../../time-range.ts";
import { SEVERITY_RANGE } from "../event-row.ts";
import { storeStatistics } from "../search/planner/statistics.ts";
import { type RollupFilter, rollupFilter } from "./filter.ts";
import { hoursBetween, matchedRollups, newestHour, wholeHours } from "./matches.ts";

/** The intervals that a histogram may use. */
export interface IntervalScale {
  /** In seconds, shortest first. */
  readonly intervals: readonly number[];
  /** The maximum number of buckets. */
  readonly maxBuckets: number;
}

/** The event count for one bucket and severity range. */
export interface HistogramRow {
  /** The length of the interval in seconds. */
  readonly interval: string;
  /** The bucket's start, in intervals since 1970. */
  readonly bucket: string;
  /** The first number of the range; null for events without a severity. */
  readonly severity: number | null;
  readonly count: string;
}

/**
 * Counts the matches exactly from rollups, in bucket order, using the shortest interval that needs at most `maxBuckets`
 * buckets. The result is empty if nothing matches. It is undefined if the filter is not a {@link RollupFilter}, if the
 * interval would be shorter than an hour, or if {@link matchedRollups} is not exact.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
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
  // The range is so short that the interval is certainly half an hour or less.
  if (firstHour !== undefined && hoursBetween(firstHour, endHour ?? newestHour(now)) + 2 <= maxBuckets / 2)
    return undefined;
  // Daily rollups have fewer rows, so try them first if the interval is likely to be a day or more.
  const { from, before } = timeRangeOf(filter, now);
  const periods = (await storeStatistics(db)).periods.filter(
    (period) => period.before > from && period.from < before,
  );
  const populatedMs = periods.reduce((sum, period) => sum + period.before - period.from, 0);
  for (const unit of populatedMs >= MIN_MS_FOR_DAYS ? [24, 1] : [1]) {
    const statement = countBy(unit, rollupConditions, now, { intervals, maxBuckets });
    const rows = await read<HistogramRow & { readonly is_usable: boolean }>(db, statement, signal);
    if (rows[0]!.is_usable) return rows.filter(({ interval }) => interval !== null);
  }
  return undefined;
}

/** Events in partitions that cover three months nearly always span more than sixty days. */
const MIN_MS_FOR_DAYS = 89 * DAY_MS;

/** Counts by multiples of `unit` hours. The result is usable only if half a unit would need too many buckets. */
function countBy(
  unit: number,
  rollupConditions: RollupFilter,
  now: number,
  { intervals, maxBuckets }: IntervalScale,
): pg.QueryConfig {
  const parameters = createParameters();
  const { bind } = parameters;
  const seconds = unit * HOUR_SECONDS;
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
), verdict as (
  select is_exact, first is null as is_none, exists (select from width) and (last - first) * 2 > ${bind(maxBuckets, "int8")} as is_wide
  from accuracy, span
)
select is_exact and (is_none or is_wide) as is_usable, interval * ${seconds} as interval, bucket, severity, count
from verdict left join (
  select interval, floor(unit / interval::float8)::int8 as bucket, severity, sum(n)::int8 as count
  from line, width group by 1, 2, 3
) as bar on is_exact and is_wide order by bucket`;
  return parameters.statement(text);
}

import { DAY_MS, MINUTE_MS } from "../time-units.ts";

// The names that a request for an aggregation can use. Browsers import them, unlike the rest of this folder.

/** The periods to group by, shortest first. */
export const TIME_UNITS = ["minute", "5m", "10m", "15m", "30m", "hour", "day", "week", "month"] as const;

/** One of {@link TIME_UNITS}. */
export type TimeUnit = (typeof TIME_UNITS)[number];

/** The usual length of each period. A month's length varies, and a change of the clock alters any period that contains it. */
export const PERIOD_MS: Readonly<Record<TimeUnit, number>> = {
  minute: MINUTE_MS,
  "5m": 5 * MINUTE_MS,
  "10m": 10 * MINUTE_MS,
  "15m": 15 * MINUTE_MS,
  "30m": 30 * MINUTE_MS,
  hour: 60 * MINUTE_MS,
  day: DAY_MS,
  week: 7 * DAY_MS,
  month: 30 * DAY_MS,
};

/** What can be computed from a field's numbers. */
export const MEASURES = ["sum", "avg", "min", "max"] as const;

/** One of {@link MEASURES}. */
export type Measure = (typeof MEASURES)[number];

/** The ranks of a request that has `percentile_of` and no `percentiles`. */
export const DEFAULT_PERCENTILES: readonly number[] = [50, 95, 99];

/** The name of a percentile in a result and in `order_by`, such as "p95" or "p99.9". */
export function percentileName(rank: number): string {
  return `p${rank}`;
}

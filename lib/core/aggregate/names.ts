// The names that a request for an aggregation can use. Browsers import them, unlike the rest of this folder.

/** The periods to group by, shortest first. */
export const TIME_UNITS = ["minute", "5m", "10m", "15m", "30m", "hour", "day", "week", "month"] as const;

/** One of {@link TIME_UNITS}. */
export type TimeUnit = (typeof TIME_UNITS)[number];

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

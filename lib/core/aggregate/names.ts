// The names that a request for an aggregation can use. Browsers import them, unlike the rest of this folder.

/** The periods to group by, shortest first. */
export const TIME_UNITS = ["minute", "hour", "day", "month"] as const;

/** One of {@link TIME_UNITS}. */
export type TimeUnit = (typeof TIME_UNITS)[number];

/** What can be computed from a field's numbers. */
export const MEASURES = ["sum", "avg", "min", "max"] as const;

/** One of {@link MEASURES}. */
export type Measure = (typeof MEASURES)[number];

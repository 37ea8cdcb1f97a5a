import { MINUTE_MS } from "../time-units.ts";

// Attempts are counted in bins by duration. Such counts can be added up over any interval, which percentiles cannot.

/** The shortest interval for which attempts are counted. */
export const BASE_INTERVAL_MS: number = 5 * MINUTE_MS;
const INTERVALS_MS = [5, 15, 60, 180, 360, 1_440].map((minutes) => minutes * MINUTE_MS);
const MAX_BUCKETS = 120;
/** The longest range that {@link alignRange} divides. */
export const MAX_RANGE_MS: number = MAX_BUCKETS * 1_440 * MINUTE_MS;

/** The attempts of one interval and one bin. */
export interface BinCount {
  /** The start of the interval, in milliseconds since 1970. */
  readonly timeMs: number;
  readonly bin: number;
  readonly succeeded: number;
  readonly failed: number;
  /** The sum of their durations. */
  readonly totalMs: number;
}

/** A range of whole intervals, in milliseconds since 1970. */
export interface StatsRange {
  readonly fromMs: number;
  readonly toMs: number;
  readonly intervalMs: number;
}

/** The attempts of one interval. The durations are absent if it had none. */
export interface StatsBucket extends Pick<BinCount, "timeMs" | "succeeded" | "failed"> {
  /** The median. */
  readonly typicalMs: number | undefined;
  /** The 95th percentile. */
  readonly slowMs: number | undefined;
}

/** The bin of a duration. There are two for each doubling. */
export function binOf(durationMs: number): number {
  return Math.floor(2 * Math.log2(Math.max(durationMs, 1)));
}

/** Chooses the shortest interval that gives at most about 120 buckets, and widens the range to whole intervals. */
export function alignRange(sinceMs: number, untilMs: number): StatsRange {
  const intervalMs = INTERVALS_MS.find((each) => untilMs - sinceMs <= each * MAX_BUCKETS)!;
  return {
    fromMs: Math.floor(sinceMs / intervalMs) * intervalMs,
    toMs: Math.ceil(untilMs / intervalMs) * intervalMs,
    intervalMs,
  };
}

/** Returns a bucket for each interval of the range, oldest first. */
export function toBuckets(
  { fromMs, toMs, intervalMs }: StatsRange,
  counts: readonly BinCount[],
): StatsBucket[] {
  const byTime = Map.groupBy(counts, ({ timeMs }) => timeMs);
  return Array.from({ length: (toMs - fromMs) / intervalMs }, (_, index) => {
    const timeMs = fromMs + index * intervalMs;
    const bins = (byTime.get(timeMs) ?? []).toSorted((a, b) => a.bin - b.bin);
    const succeeded = bins.reduce((sum, bin) => sum + bin.succeeded, 0);
    const failed = bins.reduce((sum, bin) => sum + bin.failed, 0);
    const total = succeeded + failed;
    return {
      timeMs,
      succeeded,
      failed,
      typicalMs: durationAt(bins, total * 0.5),
      slowMs: durationAt(bins, total * 0.95),
    };
  });
}

/** The mean duration in the bin that holds the attempt of this rank. */
function durationAt(bins: readonly BinCount[], rank: number): number | undefined {
  let seen = 0;
  const found = bins.find(({ succeeded, failed }) => (seen += succeeded + failed) >= rank);
  return found && found.totalMs / (found.succeeded + found.failed);
}

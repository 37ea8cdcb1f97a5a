import { type Filter } from "#core/filter/tree.ts";

import { type TimeRange, timeRangeOf } from "../../../time-range.ts";
import { estimateRows } from "./estimates.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type StoreStatistics } from "./statistics.ts";
import { type Window } from "./windows.ts";

// An event is skewed if its time and receive_time are far apart. For all other events, a bound on one time is also a
// bound on the other. Skewed events have their own index (event_skewed_idx, migration 0033).

/** SQL: whether an event is skewed. */
export const IS_SKEWED = "events.is_skewed(occurred_at, receive_time)";
/** In milliseconds. Must match events.is_skewed. */
export const MAX_SKEW = 60_000;

/**
 * Narrows a range to the filter's receive_time bounds ± {@link MAX_SKEW}, which hold every match that is not skewed.
 * The result, even if empty, lies inside the input range.
 */
export function unskewedRange(
  { from, before }: TimeRange,
  filter: Filter | undefined,
  now: number,
): TimeRange {
  if (from >= before) return { from, before };
  const received = timeRangeOf(filter, now, "receive_time");
  const first = Math.min(before, Math.max(from, received.from - MAX_SKEW));
  return { from: first, before: Math.min(before, Math.max(first, received.before + MAX_SKEW)) };
}

/**
 * One bitmap scan candidate costs as much as this many rows of an ordered scan, assuming all were received in the
 * queried range.
 */
const ORDERED_ROWS_PER_BITMAP_ROW = 4;

/** Whether scanning the skewed events is cheaper than reading all events in the range that have the required terms. */
export function isSkewedScanCheaper(
  range: TimeRange,
  required: RequiredTerms | undefined,
  statistics: StoreStatistics,
): boolean {
  return (
    required === undefined ||
    statistics.skewed < ORDERED_ROWS_PER_BITMAP_ROW * estimateRows(range, statistics, required)
  );
}

/**
 * The windows for a range's skewed events, oldest first; none for an empty range. There is one per period, because a
 * single scan would look for the first match in every period before returning a row.
 */
export function skewedWindows({ from, before }: TimeRange, { periods }: StoreStatistics): readonly Window[] {
  if (from >= before) return [];
  const starts = [
    from,
    ...periods.map((period) => period.from).filter((each) => each > from && each < before),
  ];
  return starts.map((start, at) => ({
    from: start,
    before: starts[at + 1] ?? before,
    scan: "skewed",
    candidates: Infinity,
  }));
}

import { type Filter } from "#core/filter/tree.ts";

import { estimateRows } from "./estimates.ts";
import { type Window } from "./windows.ts";
import { type StoreStatistics } from "./statistics.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type TimeRange, timeRangeOf } from "./time-range.ts";

// An event is skewed where its time and its receive_time are far apart. Of all others a bound on the one is a bound on the other, and the skewed have
// an index of their own (event_skewed_idx, migration 0033).

/** SQL: whether an event is skewed. */
export const IS_SKEWED = "events.is_skewed(occurred_at, receive_time)";
/** In milliseconds, as in that function. */
const MAX_SKEW = 60_000;

/** What of a stretch has all events that match and are not skewed; it lies within it also where it is empty. */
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

/** To gather an event takes as long as to walk over so many, where all of them were received in the time that is asked about. */
const ORDERED_ROWS_PER_BITMAP_ROW = 4;

/** Whether to go through the skewed events takes less than through all of a stretch that have the needed terms. */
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
 * The windows for the skewed events of a stretch, oldest first; none of an empty one. One a month: in one walk each month would look for its first match
 * before any is given.
 */
export function skewedWindows({ from, before }: TimeRange, { months }: StoreStatistics): readonly Window[] {
  if (from >= before) return [];
  const starts = [from, ...months.map((month) => month.from).filter((each) => each > from && each < before)];
  return starts.map((start, at) => ({
    from: start,
    before: starts[at + 1] ?? before,
    way: "skewed",
    candidates: Infinity,
  }));
}

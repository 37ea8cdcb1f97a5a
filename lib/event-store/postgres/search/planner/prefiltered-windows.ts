import { DAY_MS } from "#core/time-units.ts";

import { between, intersect, overlaps, spanOf, type TimeRange } from "../../../time-range.ts";
import { estimateRows, frequencyOf } from "./estimates.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type StoreStatistics } from "./statistics.ts";
import { wholeDays } from "./time-blocks.ts";
import { advanceBy } from "./timeline.ts";
import { type Window } from "./windows.ts";

/** The input of {@link addPrefilters}. */
export interface PrefilterQuery {
  readonly isNewestFirst: boolean;
  /** The terms of the rows that an ordered scan fetches (`pageIndexTermsOf`). */
  readonly pageIndexTerms: RequiredTerms | undefined;
  /** The maximum number of events that a prefilter may pass per window. */
  readonly maxRows: number;
  /** Whether a prefilter is cheap to build (`isOfSourcePrefix`). */
  readonly hasSourcePrefix: boolean;
}

/**
 * Building a prefilter costs about as much as reading this many events. So this many are read first, and no prefilter
 * is built unless as many again remain.
 */
const UNFILTERED_ROWS = 10_000;
/**
 * A window uses a prefilter only if it divides the rows to read by at least this, because each remaining row is
 * counted, fetched and sorted.
 */
const MIN_REDUCTION = 4;
/** This many rows are always cheap, however small the window is estimated to be. */
const MIN_LIMIT = 100;
/**
 * A bitmap scan's candidate costs as much as this many rows of an ordered scan. That counts only for a source's prefix,
 * whose prefilter is cheap because it examines no other source.
 */
const CANDIDATE_COST = 5;

/**
 * Returns windows for the same range and order, in which those after the first {@link UNFILTERED_ROWS} events may use a
 * prefilter. Ordered scans are split into days, so the scan for something that was once frequent starts on the last day
 * it was sent.
 */
export function addPrefilters(
  windows: readonly Window[],
  query: PrefilterQuery,
  statistics: StoreStatistics,
): readonly Window[] {
  const { isNewestFirst, pageIndexTerms, maxRows } = query;
  const readIn = (window: Window): number =>
    window.scan === "ordered" ? estimateRows(window, statistics, pageIndexTerms) : window.candidates;
  const costOf = (window: Window): number =>
    readIn(window) * (window.scan !== "ordered" && query.hasSourcePrefix ? CANDIDATE_COST : 1);
  if (windows.reduce((sum, window) => sum + costOf(window), 0) <= 2 * UNFILTERED_ROWS) return windows;
  const known = contiguousPeriods(spanOf(windows), statistics);
  let left = UNFILTERED_ROWS;
  return windows.flatMap((window) => {
    const head = left;
    left -= costOf(window);
    if (left >= 0) return window;
    const rest = intersect(
      window.scan === "ordered" ? remainderAfter(window, head, query, statistics) : window,
      known,
    );
    if (!overlaps(rest, rest)) return window;
    const parts = window.scan === "ordered" ? byDays(rest, statistics) : [rest];
    const all = [
      ...partOf(window, { from: window.from, before: rest.from }),
      ...parts.flatMap((range) =>
        partOf(window, range).map((part) => ({
          ...part,
          prefilterLimit: Math.min(maxRows, Math.max(MIN_LIMIT, Math.floor(readIn(part) / MIN_REDUCTION))),
        })),
      ),
      ...partOf(window, { from: rest.before, before: window.before }),
    ];
    return isNewestFirst ? all.toReversed() : all;
  });

  function partOf(window: Window, range: TimeRange): readonly Window[] {
    if (range.from >= range.before) return [];
    const rows = estimateRows(range, statistics);
    return [
      {
        ...window,
        ...range,
        candidates: window.scan === "ordered" ? rows : Math.min(rows, window.candidates),
      },
    ];
  }
}

/**
 * The run of consecutive non-empty periods that holds most of a range's events. With a period missing, PostgreSQL cannot
 * prune the default partition, and a prefilter would scan all of it for each key.
 */
function contiguousPeriods(range: TimeRange, statistics: StoreStatistics): TimeRange {
  const runs: TimeRange[] = [];
  for (const { from, before } of statistics.periods)
    runs.push({ from: runs.at(-1)?.before === from ? runs.pop()!.from : from, before });
  const rowsOf = (run: TimeRange): number => estimateRows(intersect(run, range), statistics);
  return runs.reduce((a, b) => (rowsOf(b) > rowsOf(a) ? b : a));
}

/** The part of a range that remains after an ordered scan has fetched `reads` rows. */
function remainderAfter(
  range: TimeRange,
  reads: number,
  { isNewestFirst, pageIndexTerms }: PrefilterQuery,
  { periods }: StoreStatistics,
): TimeRange {
  if (reads <= 0 || range.from >= range.before) return range;
  const [start, stop] = isNewestFirst ? [range.before, range.from] : [range.from, range.before];
  const direction = { periods: isNewestFirst ? periods.toReversed() : periods, stop, isNewestFirst };
  return between(
    advanceBy(direction, start, reads, (period) =>
      pageIndexTerms ? frequencyOf(pageIndexTerms, period) : 1,
    ),
    stop,
  );
}

/** Splits a finite range at day boundaries, oldest first. Days with few events are merged. */
function byDays(range: TimeRange, statistics: StoreStatistics): readonly TimeRange[] {
  const parts: TimeRange[] = [];
  let from = range.from;
  for (let before = wholeDays(range).from + DAY_MS; before < range.before; before += DAY_MS) {
    if (estimateRows({ from, before }, statistics) < UNFILTERED_ROWS) continue;
    parts.push({ from, before });
    from = before;
  }
  return [...parts, { from, before: range.before }];
}

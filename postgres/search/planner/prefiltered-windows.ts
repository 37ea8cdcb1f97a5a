import { estimateRows, frequencyOf } from "./estimates.ts";
import { type Window } from "./windows.ts";
import { type StoreStatistics } from "./statistics.ts";
import { between, intersect, overlaps, spanOf, type TimeRange } from "./time-range.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { DAY, wholeDays } from "./time-blocks.ts";
import { advanceBy } from "./timeline.ts";

/** What windows are sifted for. */
export interface PrefilterQuery {
  readonly isNewestFirst: boolean;
  /** What those have that a walk reads (`keyedNeeds`). */
  readonly pageIndexTerms: RequiredTerms | undefined;
  /** Events at most that a sieve is to give of one window. */
  readonly maxRows: number;
}

/** So many events are read before a sieve is made, which takes about as long; and none is made for fewer than so many more. */
const UNFILTERED_ROWS = 10_000;
/** A window is gone through by a sieve where that leaves one of so many of its events, or fewer: each is counted, then read and sorted. */
const MIN_REDUCTION = 4;
/** So many do no harm, however few a window is thought to have. */
const MIN_LIMIT = 100;

/**
 * Windows for the same time in the same order, of which those after the first thousands of events may be gone through by a sieve (sieve.ts). Their
 * walks are parted into days: so what was frequent once, and is sent no more, is walked to from its last day on.
 */
export function addPrefilters(
  windows: readonly Window[],
  query: PrefilterQuery,
  statistics: StoreStatistics,
): readonly Window[] {
  const { isNewestFirst, pageIndexTerms, maxRows } = query;
  const readIn = (window: Window): number =>
    window.scan === "walk" ? estimateRows(window, statistics, pageIndexTerms) : window.candidates;
  if (windows.reduce((sum, window) => sum + readIn(window), 0) <= 2 * UNFILTERED_ROWS) return windows;
  const known = contiguousMonths(spanOf(windows), statistics);
  let left = UNFILTERED_ROWS;
  return windows.flatMap((window) => {
    const read = readIn(window);
    const head = left;
    left -= read;
    if (left >= 0) return window;
    const rest = intersect(
      window.scan === "walk" ? remainderAfter(window, head, query, statistics) : window,
      known,
    );
    if (!overlaps(rest, rest)) return window;
    const parts = window.scan === "walk" ? byDays(rest, statistics) : [rest];
    const all = [
      ...partOf(window, { from: window.from, before: rest.from }),
      ...parts.flatMap((range) =>
        partOf(window, range).map((part) => ({
          ...part,
          sifted: Math.min(maxRows, Math.max(MIN_LIMIT, Math.floor(readIn(part) / MIN_REDUCTION))),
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
      { ...window, ...range, candidates: window.scan === "walk" ? rows : Math.min(rows, window.candidates) },
    ];
  }
}

/**
 * Of the months with events those that follow each other and have most of a stretch. Where one is missing, PostgreSQL cannot leave the default
 * partition out, and a sieve would go through all of that for each key.
 */
function contiguousMonths(range: TimeRange, statistics: StoreStatistics): TimeRange {
  const runs: TimeRange[] = [];
  for (const { from, before } of statistics.months)
    runs.push({ from: runs.at(-1)?.before === from ? runs.pop()!.from : from, before });
  const rowsOf = (run: TimeRange): number => estimateRows(intersect(run, range), statistics);
  return runs.reduce((a, b) => (rowsOf(b) > rowsOf(a) ? b : a));
}

/** What is left of a stretch when a walk has read so many events. */
function remainderAfter(
  range: TimeRange,
  reads: number,
  { isNewestFirst, pageIndexTerms }: PrefilterQuery,
  { months }: StoreStatistics,
): TimeRange {
  if (reads <= 0 || range.from >= range.before) return range;
  const [start, stop] = isNewestFirst ? [range.before, range.from] : [range.from, range.before];
  const direction = { months: isNewestFirst ? months.toReversed() : months, stop, isNewestFirst };
  return between(
    advanceBy(direction, start, reads, (month) => (pageIndexTerms ? frequencyOf(pageIndexTerms, month) : 1)),
    stop,
  );
}

/** A finite stretch in parts that end with a day, oldest first; days of few events go together. */
function byDays(range: TimeRange, statistics: StoreStatistics): readonly TimeRange[] {
  const parts: TimeRange[] = [];
  let from = range.from;
  for (let before = wholeDays(range).from + DAY; before < range.before; before += DAY) {
    if (estimateRows({ from, before }, statistics) < UNFILTERED_ROWS) continue;
    parts.push({ from, before });
    from = before;
  }
  return [...parts, { from, before: range.before }];
}

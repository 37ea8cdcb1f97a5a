import { estimateRows, frequencyOf } from "./estimates.ts";
import { type Window } from "./windows.ts";
import { type StoreStatistics } from "./store-statistics.ts";
import { between, common, overlap, spanOf, type Stretch } from "./time-range.ts";
import { type TermNeeds } from "./term-needs.ts";
import { DAY, wholeDays } from "./time-blocks.ts";
import { reach } from "./timeline.ts";

/** What windows are sifted for. */
export interface SiftQuery {
  readonly isNewestFirst: boolean;
  /** What those have that a walk reads (`keyedNeeds`). */
  readonly keyed: TermNeeds | undefined;
  /** Events at most that a sieve is to give of one window. */
  readonly most: number;
}

/** So many events are read before a sieve is made, which takes about as long; and none is made for fewer than so many more. */
const UNSIFTED = 10_000;
/** A window is gone through by a sieve where that leaves one of so many of its events, or fewer: each is counted, then read and sorted. */
const SPARED = 4;
/** So many do no harm, however few a window is thought to have. */
const FEW = 100;

/**
 * Windows for the same time in the same order, of which those after the first thousands of events may be gone through by a sieve (sieve.ts). Their
 * walks are parted into days: so what was frequent once, and is sent no more, is walked to from its last day on.
 */
export function siftWindows(
  windows: readonly Window[],
  query: SiftQuery,
  statistics: StoreStatistics,
): readonly Window[] {
  const { isNewestFirst, keyed, most } = query;
  const readIn = (window: Window): number =>
    window.way === "walk" ? estimateRows(window, statistics, keyed) : window.candidates;
  if (windows.reduce((sum, window) => sum + readIn(window), 0) <= 2 * UNSIFTED) return windows;
  const known = unbrokenMonths(spanOf(windows), statistics);
  let left = UNSIFTED;
  return windows.flatMap((window) => {
    const read = readIn(window);
    const head = left;
    left -= read;
    if (left >= 0) return window;
    const rest = common(window.way === "walk" ? beyond(window, head, query, statistics) : window, known);
    if (!overlap(rest, rest)) return window;
    const parts = window.way === "walk" ? byDays(rest, statistics) : [rest];
    const all = [
      ...partOf(window, { from: window.from, before: rest.from }),
      ...parts.flatMap((stretch) =>
        partOf(window, stretch).map((part) => ({
          ...part,
          sifted: Math.min(most, Math.max(FEW, Math.floor(readIn(part) / SPARED))),
        })),
      ),
      ...partOf(window, { from: rest.before, before: window.before }),
    ];
    return isNewestFirst ? all.toReversed() : all;
  });

  function partOf(window: Window, stretch: Stretch): readonly Window[] {
    if (stretch.from >= stretch.before) return [];
    const rows = estimateRows(stretch, statistics);
    return [
      { ...window, ...stretch, candidates: window.way === "walk" ? rows : Math.min(rows, window.candidates) },
    ];
  }
}

/**
 * Of the months with events those that follow each other and have most of a stretch. Where one is missing, PostgreSQL cannot leave the default
 * partition out, and a sieve would go through all of that for each key.
 */
function unbrokenMonths(stretch: Stretch, statistics: StoreStatistics): Stretch {
  const runs: Stretch[] = [];
  for (const { from, before } of statistics.months)
    runs.push({ from: runs.at(-1)?.before === from ? runs.pop()!.from : from, before });
  const rowsOf = (run: Stretch): number => estimateRows(common(run, stretch), statistics);
  return runs.reduce((a, b) => (rowsOf(b) > rowsOf(a) ? b : a));
}

/** What is left of a stretch when a walk has read so many events. */
function beyond(
  stretch: Stretch,
  reads: number,
  { isNewestFirst, keyed }: SiftQuery,
  { months }: StoreStatistics,
): Stretch {
  if (reads <= 0 || stretch.from >= stretch.before) return stretch;
  const [start, stop] = isNewestFirst ? [stretch.before, stretch.from] : [stretch.from, stretch.before];
  const course = { months: isNewestFirst ? months.toReversed() : months, stop, isNewestFirst };
  return between(
    reach(course, start, reads, (month) => (keyed ? frequencyOf(keyed, month) : 1)),
    stop,
  );
}

/** A finite stretch in parts that end with a day, oldest first; days of few events go together. */
function byDays(stretch: Stretch, statistics: StoreStatistics): readonly Stretch[] {
  const parts: Stretch[] = [];
  let from = stretch.from;
  for (let before = wholeDays(stretch).from + DAY; before < stretch.before; before += DAY) {
    if (estimateRows({ from, before }, statistics) < UNSIFTED) continue;
    parts.push({ from, before });
    from = before;
  }
  return [...parts, { from, before: stretch.before }];
}

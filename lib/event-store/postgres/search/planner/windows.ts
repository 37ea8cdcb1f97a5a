import { between, intersect, overlaps, type TimeRange } from "../../../time-range.ts";
import { frequencyOf, postingsPerRow, POSTING_COST, rarestOf } from "./estimates.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type PeriodStatistics, type StoreStatistics } from "./statistics.ts";
import { type BlockKind, wholeBlocks } from "./time-blocks.ts";
import { advanceBy, rowsIn } from "./timeline.ts";

/**
 * A time range and the scan that reads it.
 * - "ordered": an ordered index scan that stops when the page is full.
 * - "bitmap": a bitmap scan of the term index over whole periods, then a sort.
 * - "blocks": the same, restricted to the window's time blocks (time-blocks.ts).
 * - "skewed": an ordered scan of skewed events only, for ranges in which no other event can match (skew.ts).
 */
export type Window = TimeRange & {
  /** The estimated number of rows that the scan reads at most. */
  readonly candidates: number;
  /**
   * If a prefilter passes at most this many events from the window's days, they are read instead of running the scan.
   */
  readonly prefilterLimit?: number;
} & (
    | { readonly scan: "ordered" | "skewed" | "bitmap" | "times" }
    | { readonly scan: "blocks"; readonly blocks: BlockKind }
  );

/** The input of {@link chooseWindows}. */
export interface WindowQuery extends TimeRange {
  readonly required: RequiredTerms;
  /** The subset of `required` to look up in the index (`selectiveTerms`). */
  readonly lookup: RequiredTerms;
  /** The terms of the rows that an ordered scan fetches (`pageIndexTermsOf`). */
  readonly pageIndexTerms: RequiredTerms | undefined;
  /** The block kinds to choose from. */
  readonly kinds: readonly BlockKind[];
  /** How much of an event an ordered scan must read to rule it out. */
  readonly depth: keyof typeof ORDERED_ROW_COST;
  readonly isNewestFirst: boolean;
  /** The number of events wanted; Infinity for all. */
  readonly limit: number;
}

// Costs are in µs, measured with ten million events (docs/internals/decisions/search-planner.md).
/** Fetching and checking one row in an ordered scan. */
const ORDERED_ROW_COST = { attributes: 0.5, terms: 1.2, payload: 5 } as const;
/** Skipping one row by its keys in the page index. */
const SKIPPED_ROW_COST = 0.04;
/**
 * One lookup in the term index, and each block in it. Measured under load, when every key is compared with the pending
 * list.
 */
const LOOKUP_COST = 500;
const BLOCK_COST = 130;
/** Checking whether an entry of the shortest posting list is in the other lists. */
const INTERSECT_COST = 0.2;
/**
 * Fetching and sorting one candidate. The first window counts it double, as a whole period may have twice the estimated
 * candidates.
 */
const BITMAP_ROW_COST = 2;
const FIRST_BITMAP_ROW_COST = 2 * BITMAP_ROW_COST;

/** Every block makes the index lookup slower. */
const MAX_BLOCKS = 64;
/** The first window's safety margin in standard deviations, which also covers errors in the statistics. */
const DEVIATIONS = 6;
/**
 * Terms that look independent may nearly always occur together, like a source and its type. The first window therefore
 * holds at most this many times the wanted number of events with the rarest term.
 */
const MAX_CORRELATION = 16;
/** The minimum number of rows that an ordered window covers before bitmap scans take over. */
const ORDERED_ROWS = { attributes: 10_000, terms: 10_000, payload: 2_000 } as const;
/**
 * After a whole-period window, go back to blocks only if the next period costs this many times more, as for a type that
 * is no longer sent.
 */
const BACK_TO_BLOCKS_RATIO = 30;
/** The maximum number of windows. If more would be needed, the last one is a bitmap scan of the remaining range. */
export const MAX_WINDOWS = 16;

/** A period with per-event estimates. */
interface PeriodEstimate extends Pick<PeriodStatistics, "from" | "before" | "rows" | "timeline"> {
  /**
   * The fractions of events that have the required terms, that the index returns, and that have the rarest required
   * term.
   */
  readonly matching: number;
  readonly candidates: number;
  readonly rarest: number;
  /** The term index's cost per event, in µs. */
  readonly lookupCost: number;
  /** An ordered scan's cost per event, in µs. */
  readonly orderedCost: number;
}

interface Search extends WindowQuery {
  /** The periods of the query's time range, in the requested order. */
  readonly periods: readonly PeriodEstimate[];
  /** The ends of that range, in the requested order. */
  readonly start: number;
  readonly stop: number;
  /** The part of that range that is known to have events. */
  readonly populated: TimeRange;
}

/** A window and its cost in µs. */
interface Option {
  readonly window: Window;
  readonly cost: number;
}

/**
 * Splits the query's time range into windows, in the requested order, based on the frequency of the required terms. The
 * statistics affect only speed: the windows always cover the whole range.
 */
export function chooseWindows(query: WindowQuery, statistics: StoreStatistics): readonly Window[] {
  const search = searchOf(query, statistics);
  const { from, before, limit, periods, start, stop, isNewestFirst } = search;
  if (from >= before || periods.length === 0) return [bitmapWindow(search, { from, before })];
  const windows: Window[] = [];
  // Aim high enough to nearly always fill the page. Small limits need a larger relative margin.
  let wanted = limit + DEVIATIONS * Math.sqrt(limit);
  let growth = 1;
  for (let at = start; at !== stop;) {
    // One iteration adds up to two windows.
    if (windows.length + 2 >= MAX_WINDOWS) return [...windows, bitmapWindow(search, between(at, stop))];
    const window = nextWindow(search, at, wanted, windows.at(-1)?.scan);
    const [near, far] = isNewestFirst ? [window.before, window.from] : [window.from, window.before];
    // Blocks are finite but the range may be open-ended. The gap has few events.
    if (near !== at) windows.push({ ...between(at, near), scan: "ordered", candidates: 0 });
    windows.push(window);
    const expected = sumOf(search, window, "matching");
    // A window that should have filled the page usually came close. Each further miss makes the statistics less
    // credible.
    if (window.scan !== "bitmap" && expected >= limit) {
      growth *= 2;
      wanted = growth * Math.max(wanted, expected);
    }
    at = far;
  }
  return windows;
}

function searchOf(query: WindowQuery, statistics: StoreStatistics): Search {
  const { from, before, required, lookup, pageIndexTerms, depth, isNewestFirst } = query;
  const periods = statistics.periods
    .filter((period) => period.from < before && period.before > from)
    .map((period) => {
      const matching = frequencyOf(required, period);
      const candidates = Math.max(matching, frequencyOf(lookup, period));
      const rarest = rarestOf(required, period);
      const lookupCost =
        postingsPerRow(lookup, period) * POSTING_COST + (rarest > candidates ? rarest * INTERSECT_COST : 0);
      const orderedCost = pageIndexTerms
        ? SKIPPED_ROW_COST + frequencyOf(pageIndexTerms, period) * ORDERED_ROW_COST[depth]
        : ORDERED_ROW_COST[depth];
      return { ...period, matching, candidates, rarest, lookupCost, orderedCost };
    });
  // The start of the first period's events is too uncertain for an ordered scan up to it.
  const populated = {
    from: Math.max(from, statistics.periods[0]?.from ?? from),
    before: Math.min(before, statistics.end),
  };
  return isNewestFirst
    ? { ...query, populated, periods: periods.toReversed(), start: before, stop: from }
    : { ...query, populated, periods, start: from, stop: before };
}

/**
 * The cheapest window that starts at `at` and should hold the wanted number of events. Scans normally follow the order
 * ordered, blocks, bitmap: any other order is a different statement, and planning one costs as much as five pages.
 */
function nextWindow(search: Search, at: number, wanted: number, last: Window["scan"] | undefined): Window {
  const isFirst = last === undefined;
  const weightOf = ({ matching, rarest }: PeriodEstimate): number =>
    Math.max(matching, isFirst ? rarest / MAX_CORRELATION : 0);
  const range = between(at, advanceBy(search, at, wanted, weightOf));
  const periods = byPeriods(search, at, range, isFirst ? FIRST_BITMAP_ROW_COST : BITMAP_ROW_COST);
  // Almost no events are later than the known ones, and a bitmap scan would return the whole period's candidates.
  if (range.from >= search.populated.before && periods.cost > LOOKUP_COST)
    return { ...range, scan: "ordered", candidates: 0 };
  const best = cheapest(search, range, periods);
  if (last === "bitmap") return (BACK_TO_BLOCKS_RATIO * best.cost < periods.cost ? best : periods).window;
  if (last === "blocks") return withoutRereading(search, at, best);
  const ordered = byOrderedScan(search, at, range, isFirst);
  // Terms frequent enough for an ordered scan have reliable statistics, so use the plain row cost. The range may span
  // several periods.
  const least = Math.min(best.cost, byPeriods(search, at, range, BITMAP_ROW_COST).cost);
  const bitmapCost = Math.max(least, BITMAP_ROW_COST * sumOf(search, range, "candidates"));
  return (ordered.cost < LOOKUP_COST + bitmapCost ? ordered : best).window;
}

/** The cheapest block window for a range, or `other` if that costs no more. */
function cheapest(search: Search, range: TimeRange, other: Option): Option {
  return search.kinds
    .flatMap((kind) => byBlocks(search, range, kind) ?? [])
    .reduce((a, b) => (b.cost < a.cost ? b : a), other);
}

/**
 * A window that starts inside a block rereads the part that earlier windows covered. If that part is large, as after a
 * burst, use finer blocks up to the end of the block.
 */
function withoutRereading(search: Search, at: number, option: Option): Window {
  const { window } = option;
  if (window.scan !== "blocks") return window;
  const { from, before } = wholeBlocks(between(at, at), window.blocks);
  const [near, far] = search.isNewestFirst ? [before, from] : [from, before];
  if (BITMAP_ROW_COST * sumOf(search, between(near, at), "candidates") < MAX_BLOCKS * BLOCK_COST)
    return window;
  return cheapest(search, intersect(window, between(at, far)), option).window;
}

/**
 * A window of whole periods: either one period that should fill the page, or the periods before such a period. Its cost is
 * that of the most expensive period among the next two and those that overlap `range`, at `rowCost` µs per candidate.
 */
function byPeriods(search: Search, at: number, range: TimeRange, rowCost: number): Option {
  const { isNewestFirst, limit, stop } = search;
  const left = search.periods.filter((period) => overlaps(period, between(at, stop)));
  const enough = advanceBy(search, at, 2 * limit, ({ matching }) => matching);
  const reached = left.filter((period) => overlaps(period, between(at, enough))).length;
  const taken = enough === stop ? left.length : Math.max(1, reached - 1);
  const last = taken < left.length ? left[taken - 1] : undefined;
  const covered = between(at, last?.[isNewestFirst ? "from" : "before"] ?? stop);
  const costs = left
    .filter((period, index) => index < 2 || overlaps(period, range))
    .map(({ rows, candidates, lookupCost }) => rows * (candidates * rowCost + lookupCost));
  return { window: bitmapWindow(search, covered), cost: Math.max(0, ...costs) };
}

function bitmapWindow(search: Search, range: TimeRange): Window {
  return { ...range, scan: "bitmap", candidates: sumOf(search, range, "candidates") };
}

/**
 * The window of `blocks` that covers a range; undefined if it needs too many blocks or the range has no known events.
 */
function byBlocks(search: Search, range: TimeRange, blocks: BlockKind): Option | undefined {
  if (!overlaps(range, search.populated)) return undefined;
  const whole = wholeBlocks(intersect(range, search.populated), blocks);
  const count = (whole.before - whole.from) / blocks.length;
  if (count > MAX_BLOCKS) return undefined;
  const postingCost = POSTING_COST / (blocks.shard?.of ?? 1);
  let cost = count * BLOCK_COST;
  for (const { timeline, candidates, lookupCost } of search.periods)
    cost += rowsIn(timeline, whole) * (postingCost + lookupCost + candidates * BITMAP_ROW_COST);
  // The last block is read in full, so the window includes all of it.
  const covered = intersect(whole, between(search.isNewestFirst ? range.before : range.from, search.stop));
  return {
    window: { ...covered, scan: "blocks", blocks, candidates: sumOf(search, covered, "candidates") },
    cost,
  };
}

/**
 * A first ordered scan stops when the page is full, so its window may be long. A later one runs only if the statistics
 * were wrong, and may stop anywhere.
 */
function byOrderedScan(search: Search, at: number, range: TimeRange, isFirst: boolean): Option {
  const { limit, depth } = search;
  const long = between(
    at,
    advanceBy(search, at, ORDERED_ROWS[depth], () => 1),
  );
  const covered = { from: Math.min(range.from, long.from), before: Math.max(range.before, long.before) };
  const rows = search.periods.reduce((sum, { timeline }) => sum + rowsIn(timeline, covered), 0);
  const matching = sumOf(search, covered, "matching");
  const enough = advanceBy(search, at, limit, (period) => period.matching);
  const orderedCost = isFirst
    ? sumOf(search, between(at, enough), "orderedCost")
    : sumOf(search, covered, "orderedCost") / 2;
  // Never start a scan that is not expected to stop early: there may be far more events than the statistics show.
  const cost = matching < limit ? Infinity : orderedCost;
  return { window: { ...covered, scan: "ordered", candidates: rows }, cost };
}

function sumOf(
  { periods }: Search,
  range: TimeRange,
  share: "matching" | "candidates" | "orderedCost",
): number {
  return periods.reduce((sum, period) => sum + period[share] * rowsIn(period.timeline, range), 0);
}

import { frequencyOf, postingsPerRow, POSTING_COST, rarestOf } from "./estimates.ts";
import { type MonthStatistics, type StoreStatistics } from "./statistics.ts";
import { between, intersect, overlaps, type TimeRange } from "./time-range.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type BlockKind, wholeBlocks } from "./time-blocks.ts";
import { advanceBy, rowsIn } from "./timeline.ts";

/**
 * How the events of a stretch of time are found. "walk": one after another in the order asked for, until there are enough. "gather": the index gives
 * what has the needed terms in its months, and that is sorted. "blocks": the same, of its blocks of time alone. "skewed": a walk over the skewed
 * events alone, where no others can match (skew.ts).
 */
export type Window = TimeRange & {
  /** About how many events are gathered, or walked over at most. */
  readonly candidates: number;
  /** Where a sieve lets no more than so many events of its days through, these are looked at instead (sifted-windows.ts). */
  readonly prefilterLimit?: number;
} & (
    | { readonly scan: "walk" | "skewed" | "gather" }
    | { readonly scan: "blocks"; readonly blocks: BlockKind }
  );

/** What windows are chosen for. */
export interface WindowQuery extends TimeRange {
  readonly required: RequiredTerms;
  /** What of these the index is asked for (`rareNeeds`). */
  readonly lookup: RequiredTerms;
  /** What those have that a walk reads (`keyedNeeds`). */
  readonly pageIndexTerms: RequiredTerms | undefined;
  /** The blocks to choose among. */
  readonly kinds: readonly BlockKind[];
  /** What a walk looks at to see that an event does not match. */
  readonly depth: keyof typeof ORDERED_ROW_COST;
  readonly isNewestFirst: boolean;
  /** How many events are wanted; Infinity: all. */
  readonly limit: number;
}

// What it takes, in µs, among ten million events (docs/decisions/search-ways.md).
/** To go on to the next event of the order, and look at it. */
const ORDERED_ROW_COST = { attributes: 0.5, terms: 1.2, payload: 5 } as const;
/** To pass one by its keys. */
const SKIPPED_ROW_COST = 0.04;
/** To look into the index at all, and for each block more; under load, when each is compared with all that is not merged yet. */
const LOOKUP_COST = 500;
const BLOCK_COST = 130;
/** To see whether an event of the shortest list is in the others. */
const INTERSECT_COST = 0.2;
/** To read a candidate and sort it; of a whole month, before any window had too few, there may be twice as many as is thought. */
const BITMAP_ROW_COST = 2;
const FIRST_BITMAP_ROW_COST = 2 * BITMAP_ROW_COST;

/** The index is slower with each block that it is asked for. */
const MAX_BLOCKS = 64;
/** Deviations from the expected number that a first window allows for, with what the statistics do not know. */
const DEVIATIONS = 6;
/**
 * Terms that are thought to be seldom together may nearly always be, as those of a source and its type. So the first window has no more than so many times
 * as many events with the rarest of them as it is for.
 */
const MAX_CORRELATION = 16;
/** Events that are walked over before more is gathered. */
const ORDERED_ROWS = { attributes: 10_000, terms: 10_000, payload: 2_000 } as const;
/** Blocks are looked into again after a whole month only where the next costs so many times as much, as with a type that is sent no more. */
const BACK_TO_BLOCKS_RATIO = 30;
/** How many windows there are at most: of more, the last gathers all that is left. */
export const MAX_WINDOWS = 16;

/** A month, and what is expected of each of its events. */
interface MonthEstimate extends Pick<MonthStatistics, "from" | "before" | "rows" | "timeline"> {
  /** That it has the needed terms, that the index gives it, and that it has the rarest of them; of 0 to 1. */
  readonly matching: number;
  readonly candidates: number;
  readonly rarest: number;
  /** What it takes the index to see whether to give it, in µs. */
  readonly lookupCost: number;
  /** What it takes to walk over it, in µs. */
  readonly orderedCost: number;
}

interface Search extends WindowQuery {
  /** Those of the time that is asked about, in the order asked for. */
  readonly months: readonly MonthEstimate[];
  /** Where that time begins and ends, in that order. */
  readonly start: number;
  readonly stop: number;
  /** What of it has events, as far as is known. */
  readonly populated: TimeRange;
}

/** A window, and what it takes in µs. */
interface Option {
  readonly window: Window;
  readonly cost: number;
}

/**
 * Parts the time that is asked about into windows, in the order asked for, by how often the needed terms are. It says nothing
 * about what the answer is, only about how long it takes: whatever the statistics say, the windows cover all of the time.
 */
export function chooseWindows(query: WindowQuery, statistics: StoreStatistics): readonly Window[] {
  const search = searchOf(query, statistics);
  const { from, before, limit, months, start, stop, isNewestFirst } = search;
  if (from >= before || months.length === 0) return [bitmapWindow(search, { from, before })];
  const windows: Window[] = [];
  // So many that there are nearly always enough; the fewer are wanted, the more chance is in it.
  let wanted = limit + DEVIATIONS * Math.sqrt(limit);
  let growth = 1;
  for (let at = start; at !== stop;) {
    // A step adds up to two.
    if (windows.length + 2 >= MAX_WINDOWS) return [...windows, bitmapWindow(search, between(at, stop))];
    const window = nextWindow(search, at, wanted, windows.at(-1)?.scan);
    const [near, far] = isNewestFirst ? [window.before, window.from] : [window.from, window.before];
    // Blocks have an end, and time has none. Few events are there.
    if (near !== at) windows.push({ ...between(at, near), scan: "walk", candidates: 0 });
    windows.push(window);
    const expected = sumOf(search, window, "matching");
    // One that should have had enough was nearly enough, as a rule. The more of them were not, the less the statistics say.
    if (window.scan !== "gather" && expected >= limit) {
      growth *= 2;
      wanted = growth * Math.max(wanted, expected);
    }
    at = far;
  }
  return windows;
}

function searchOf(query: WindowQuery, statistics: StoreStatistics): Search {
  const { from, before, required, lookup, pageIndexTerms, depth, isNewestFirst } = query;
  const months = statistics.months
    .filter((month) => month.from < before && month.before > from)
    .map((month) => {
      const matching = frequencyOf(required, month);
      const candidates = Math.max(matching, frequencyOf(lookup, month));
      const rarest = rarestOf(required, month);
      const lookupCost =
        postingsPerRow(lookup, month) * POSTING_COST + (rarest > candidates ? rarest * INTERSECT_COST : 0);
      const orderedCost = pageIndexTerms
        ? SKIPPED_ROW_COST + frequencyOf(pageIndexTerms, month) * ORDERED_ROW_COST[depth]
        : ORDERED_ROW_COST[depth];
      return { ...month, matching, given: candidates, rarest, listing: lookupCost, walking: orderedCost };
    });
  // Where the first month's events begin is known too vaguely to walk there.
  const populated = {
    from: Math.max(from, statistics.months[0]?.from ?? from),
    before: Math.min(before, statistics.end),
  };
  return isNewestFirst
    ? { ...query, populated, months: months.toReversed(), start: before, stop: from }
    : { ...query, populated, months, start: from, stop: before };
}

/**
 * The window that finds so many events soonest, from a moment on. As a rule walks come first, then blocks, then months: each other order is another
 * statement, and to plan one takes as long as five pages.
 */
function nextWindow(search: Search, at: number, wanted: number, last: Window["scan"] | undefined): Window {
  const isFirst = last === undefined;
  const weightOf = ({ matching, rarest }: MonthEstimate): number =>
    Math.max(matching, isFirst ? rarest / MAX_CORRELATION : 0);
  const range = between(at, advanceBy(search, at, wanted, weightOf));
  const months = byMonths(search, at, range, isFirst ? FIRST_BITMAP_ROW_COST : BITMAP_ROW_COST);
  // Next to no events are later than the known ones, and the index would give all of their month.
  if (range.from >= search.populated.before && months.cost > LOOKUP_COST)
    return { ...range, scan: "walk", candidates: 0 };
  const best = cheapest(search, range, months);
  if (last === "gather") return (BACK_TO_BLOCKS_RATIO * best.cost < months.cost ? best : months).window;
  if (last === "blocks") return withoutRereading(search, at, best);
  const ordered = byOrderedScan(search, at, range, isFirst);
  // Of what is frequent enough for a walk it is known how frequent; and the stretch may have several months.
  const least = Math.min(best.cost, byMonths(search, at, range, BITMAP_ROW_COST).cost);
  const bitmapCost = Math.max(least, BITMAP_ROW_COST * sumOf(search, range, "given"));
  return (ordered.cost < LOOKUP_COST + bitmapCost ? ordered : best).window;
}

/** The blocks of a stretch that cost least, unless another option costs no more. */
function cheapest(search: Search, range: TimeRange, other: Option): Option {
  return search.kinds
    .flatMap((kind) => byBlocks(search, range, kind) ?? [])
    .reduce((a, b) => (b.cost < a.cost ? b : a), other);
}

/** A window that begins within a block reads again what those before have had of it. Where that is much, as after a burst, finer blocks lead to its end. */
function withoutRereading(search: Search, at: number, option: Option): Window {
  const { window } = option;
  if (window.scan !== "blocks") return window;
  const { from, before } = wholeBlocks(between(at, at), window.blocks);
  const [near, far] = search.isNewestFirst ? [before, from] : [from, before];
  if (BITMAP_ROW_COST * sumOf(search, between(near, at), "given") < MAX_BLOCKS * BLOCK_COST) return window;
  return cheapest(search, intersect(window, between(at, far)), option).window;
}

/**
 * Whole months: one that should have enough for a page, or those before such a one. It costs what the dearest does that the stretch has a part of, or
 * that comes next, with so many µs for `each` candidate.
 */
function byMonths(search: Search, at: number, range: TimeRange, rowCost: number): Option {
  const { isNewestFirst, limit, stop } = search;
  const left = search.months.filter((month) => overlaps(month, between(at, stop)));
  const enough = advanceBy(search, at, 2 * limit, ({ matching }) => matching);
  const reached = left.filter((month) => overlaps(month, between(at, enough))).length;
  const taken = enough === stop ? left.length : Math.max(1, reached - 1);
  const last = taken < left.length ? left[taken - 1] : undefined;
  const covered = between(at, last?.[isNewestFirst ? "from" : "before"] ?? stop);
  const costs = left
    .filter((month, index) => index < 2 || overlaps(month, range))
    .map(({ rows, candidates, lookupCost }) => rows * (candidates * rowCost + lookupCost));
  return { window: bitmapWindow(search, covered), cost: Math.max(0, ...costs) };
}

function bitmapWindow(search: Search, range: TimeRange): Window {
  return { ...range, scan: "gather", candidates: sumOf(search, range, "given") };
}

/** The blocks of a kind that a stretch is of; undefined where they are too many, or no event is known of there. */
function byBlocks(search: Search, range: TimeRange, blocks: BlockKind): Option | undefined {
  if (!overlaps(range, search.populated)) return undefined;
  const whole = wholeBlocks(intersect(range, search.populated), blocks);
  const count = (whole.before - whole.from) / blocks.length;
  if (count > MAX_BLOCKS) return undefined;
  const postingCost = POSTING_COST / (blocks.shard?.of ?? 1);
  let cost = count * BLOCK_COST;
  for (const { timeline, candidates, lookupCost } of search.months)
    cost += rowsIn(timeline, whole) * (postingCost + lookupCost + candidates * BITMAP_ROW_COST);
  // The last block is read as a whole, so the window has all of it.
  const covered = intersect(whole, between(search.isNewestFirst ? range.before : range.from, search.stop));
  return {
    window: { ...covered, scan: "blocks", blocks, candidates: sumOf(search, covered, "given") },
    cost,
  };
}

/** The first walk ends where there are enough, so it may be long. It comes to a later one where the statistics were wrong, and that may end anywhere. */
function byOrderedScan(search: Search, at: number, range: TimeRange, isFirst: boolean): Option {
  const { limit, depth } = search;
  const long = between(
    at,
    advanceBy(search, at, ORDERED_ROWS[depth], () => 1),
  );
  const covered = { from: Math.min(range.from, long.from), before: Math.max(range.before, long.before) };
  const rows = search.months.reduce((sum, { timeline }) => sum + rowsIn(timeline, covered), 0);
  const matching = sumOf(search, covered, "matching");
  const enough = advanceBy(search, at, limit, (month) => month.matching);
  const orderedCost = isFirst
    ? sumOf(search, between(at, enough), "walking")
    : sumOf(search, covered, "walking") / 2;
  // What does not end by itself is not begun: there may be far more events than are known of.
  const cost = matching < limit ? Infinity : orderedCost;
  return { window: { ...covered, scan: "walk", candidates: rows }, cost };
}

function sumOf({ months }: Search, range: TimeRange, share: "matching" | "given" | "walking"): number {
  return months.reduce((sum, month) => sum + month[share] * rowsIn(month.timeline, range), 0);
}

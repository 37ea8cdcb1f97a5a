import { costOf } from "#core/filter/cost.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Cursor, type EventOrder, type OrderedQuery, type SearchQuery } from "#core/store/search.ts";

import { intersect, millisOf, type TimeRange, timeRangeOf } from "../../../time-range.ts";
import { candidateTimesOf } from "./candidate-times.ts";
import { estimateRows, selectiveTerms } from "./estimates.ts";
import { estimateScanned, FEW_EVENTS, logRange, type LogRange } from "./log-range.ts";
import { pageIndexTermsOf } from "./page-index.ts";
import { isOfSourcePrefix, type Prefilter, prefiltersOf } from "./prefilter.ts";
import { addPrefilters } from "./prefiltered-windows.ts";
import { checksOf, type RequiredTerms, requiredTerms } from "./required-terms.ts";
import { isSkewedScanCheaper, unskewedRange, skewedWindows } from "./skew.ts";
import { type StoreStatistics } from "./statistics.ts";
import { blockKinds, requiredValue } from "./time-blocks.ts";
import { chooseWindows, type Window, type WindowQuery } from "./windows.ts";

// The search planner. It decides how to find a filter's matches, and ../sql.ts turns the plan into one statement. A
// plan affects only speed: every plan returns the same events.
//
// A "period" in this folder is one table partition of events.event: a day, a week or a month. The planner splits
// the query's time range into windows, which PostgreSQL reads in order until the page is full. Each window uses the
// scan with the lowest estimated cost (windows.ts):
//
// - Frequent matches: an ordered scan of the page index, which stops early (page-index.ts).
// - Rare matches: a bitmap scan of the term index for the terms that every match has (required-terms.ts), then a sort.
// - In between: the same bitmap scan, restricted to short blocks of time (time-blocks.ts).
//
// The estimates come from statistics.ts, through timeline.ts and estimates.ts. Four kinds of condition get special
// handling: partition and offset (log-range.ts), receive_time (skew.ts), part of a subject (candidate-times.ts), and
// conditions without terms that an event's source or structure decides (prefilter.ts, shape.ts).

/** Selects one page of events. */
export interface PageQuery extends SearchQuery, Pick<OrderedQuery, "isInteractive"> {
  readonly order: EventOrder;
  /** The last event of the previous page; undefined for the first page. */
  readonly after: Cursor | undefined;
  /** The last position to include. Default: no limit. */
  readonly through?: Cursor | undefined;
  /** Forces an ordered scan, whose cost is limited by the number of events between the two cursors. */
  readonly isOrderedScan?: boolean;
  /** The maximum number of events. */
  readonly limit: number;
}

/**
 * If the filter needs the payload, up to this many candidates are sorted first and then checked until the page is full.
 * They are sorted as whole rows, so more would not fit in memory.
 */
export const MAX_SORTED = 10_000;

/** Fetching an event through the log index and sorting it takes about as long as passing this many in an ordered scan. */
const LOG_INDEX_COST = 4;

/** What to look up in an index: terms, or a range of log positions. */
export type IndexLookup = RequiredTerms | LogRange;

/** How to find the matching events. Every plan gives the same result. */
export interface SearchPlan {
  /** In the requested order. Together they cover every time at which a match can be. */
  readonly windows: readonly Window[];
  /** What bitmap scans look up, in the term index or the log index. */
  readonly lookup: IndexLookup | undefined;
  /** Available to the windows that have a `prefilterLimit`. */
  readonly prefilters: readonly Prefilter[];
}

/** The smallest time range that holds every match between a query's cursors. */
export function rangeOf({ filter, now, order, after, through }: Omit<PageQuery, "limit">): TimeRange {
  const { from, before } = timeRangeOf(filter, now);
  const [oldest, newest] = order === "time" ? [after, through] : [through, after];
  return {
    from: oldest ? Math.max(from, millisOf(oldest.occurredAt)) : from,
    before: newest ? Math.min(before, millisOf(newest.occurredAt) + 1) : before,
  };
}

/** Plans a query, whose limit may be Infinity. See {@link chooseWindows}. */
export function planSearch(query: PageQuery, statistics: StoreStatistics): SearchPlan {
  const times = candidateTimesOf(query.filter);
  if (times === undefined) return planWithin(rangeOf(query), query, statistics);
  const windows = times.ranges.map((range): Window => ({ ...range, scan: "times", candidates: 1 }));
  // A statement needs at least one window.
  const rest = times.rest ?? (windows.length === 0 ? { from: 0, before: 0 } : undefined);
  if (rest === undefined) return { windows, lookup: undefined, prefilters: [] };
  const plan = planWithin(rest, query, statistics);
  return { ...plan, windows: [...windows, ...plan.windows] };
}

function planWithin(all: TimeRange, query: PageQuery, statistics: StoreStatistics): SearchPlan {
  const { filter, now, order } = query;
  const isNewestFirst = order === "time desc";
  const { from, before } = all;
  if (query.isOrderedScan)
    return {
      windows: [{ ...all, scan: "ordered", candidates: Infinity }],
      lookup: undefined,
      prefilters: [],
    };
  const required = filter && requiredTerms(filter);
  const lookup = required && selectiveTerms(required, statistics);
  // An id is rarer than the statistics can show.
  if (requiredValue(filter, "id") !== undefined)
    return { windows: [{ ...all, scan: "bitmap", candidates: 0 }], lookup, prefilters: [] };
  const offsets = logRange(filter, statistics);
  if (offsets !== undefined && isLogIndexFaster(offsets, all, { ...query, required }, statistics)) {
    const window = { ...all, scan: "bitmap", candidates: offsets.events } as const;
    return { windows: [window], lookup: offsets, prefilters: [] };
  }
  const unskewed = isSkewedScanCheaper(all, required, statistics) ? unskewedRange(all, filter, now) : all;
  const unfiltered = windowsWithin(unskewed, query, { required, lookup }, statistics);
  const prefilters = prefiltersOf(filter);
  const maxRows = Math.max(MAX_SORTED, query.limit);
  const windows =
    prefilters.length === 0
      ? unfiltered
      : addPrefilters(
          unfiltered,
          {
            isNewestFirst,
            pageIndexTerms: pageIndexTermsOf(filter),
            maxRows,
            hasSourcePrefix: prefilters.some(isOfSourcePrefix),
          },
          statistics,
        );
  const earlier = skewedWindows({ from, before: unskewed.from }, statistics);
  const later = skewedWindows({ from: unskewed.before, before }, statistics);
  return {
    windows: isNewestFirst
      ? [...later.toReversed(), ...windows, ...earlier.toReversed()]
      : [...earlier, ...windows, ...later],
    lookup,
    prefilters,
  };
}

function isLogIndexFaster(
  offsets: LogRange,
  all: TimeRange,
  { order, limit, required }: PageQuery & { readonly required: RequiredTerms | undefined },
  statistics: StoreStatistics,
): boolean {
  const candidates = estimateRows(all, statistics, required);
  if (required !== undefined && candidates < offsets.events) return false;
  if (offsets.events <= FEW_EVENTS) return true;
  const scanned = estimateScanned(offsets, all, { isNewestFirst: order === "time desc", limit }, statistics);
  const candidateShare = candidates / estimateRows(all, statistics);
  return scanned * candidateShare > LOG_INDEX_COST * offsets.events;
}

function windowsWithin(
  range: TimeRange,
  { filter, order, limit }: PageQuery,
  { required, lookup }: Readonly<Record<"required" | "lookup", RequiredTerms | undefined>>,
  statistics: StoreStatistics,
): readonly Window[] {
  // Even for an empty range, a bitmap scan would read a whole period's candidates.
  if (required === undefined || lookup === undefined || range.from >= range.before)
    return [{ ...range, scan: "ordered", candidates: Infinity }];
  const [kinds, depth] = [blockKinds(filter), depthOf(filter, required)];
  return chooseWindows(
    {
      ...range,
      required,
      lookup,
      pageIndexTerms: pageIndexTermsOf(filter),
      kinds,
      depth,
      isNewestFirst: order === "time desc",
      limit,
    },
    statistics,
  );
}

function depthOf(filter: Filter | undefined, required: RequiredTerms): WindowQuery["depth"] {
  if (!needsPayload(filter)) return "attributes";
  return checksOf(required) === undefined ? "payload" : "terms";
}

/** Whether evaluating the filter needs an event's terms or payload, and not just its attributes. */
export function needsPayload(filter: Filter | undefined): boolean {
  return filter !== undefined && costOf(filter) > 0;
}

/** Estimates the number of matches from terms and times alone, so the estimate is usually high. */
export function estimateEvents({ filter, now }: SearchQuery, statistics: StoreStatistics): number {
  const range = logRange(filter, statistics);
  if (range !== undefined && range.events <= FEW_EVENTS) return range.events;
  const all = unskewedRange(timeRangeOf(filter, now), filter, now);
  const { events, rest } = candidateTimesOf(filter) ?? { events: 0, rest: all };
  return (
    events + (rest ? estimateRows(intersect(all, rest), statistics, filter && requiredTerms(filter)) : 0)
  );
}

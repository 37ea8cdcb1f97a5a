import { costOf } from "#core/filter/cost.ts";
import { type Filter } from "#core/filter/tree.ts";

import { estimateRows, selectiveTerms } from "./estimates.ts";
import { logRange, type LogRange } from "./log-range.ts";
import { pageIndexTermsOf } from "./page-index.ts";
import { chooseWindows, type Window, type WindowQuery } from "./windows.ts";
import { type Prefilter, prefiltersOf } from "./prefilter.ts";
import { addPrefilters } from "./prefiltered-windows.ts";
import { isSkewedScanCheaper, unskewedRange, skewedWindows } from "./skew.ts";
import { type StoreStatistics } from "./statistics.ts";
import { millisOf, type TimeRange, timeRangeOf } from "./time-range.ts";
import { checksOf, type RequiredTerms, requiredTerms } from "./required-terms.ts";
import { blockKinds, requiredValue } from "./time-blocks.ts";

/** "time desc": the newest first; "time": the oldest first. Equal times go by (partition, offset), the same way round. */
export type EventOrder = "time desc" | "time";

/** The place of an event in the order of a search: `occurredAt` of events.ts and its position. */
export interface Cursor {
  /** Microseconds since 1970. */
  readonly occurredAt: bigint;
  readonly partition: number;
  readonly offset: bigint;
}

/** Which events are asked for. */
export interface SearchQuery {
  /** undefined: all. */
  readonly filter: Filter | undefined;
  /** The moment from which relative times of the filter count, in milliseconds since 1970. */
  readonly now: number;
}

/** Events in an order, from a place on. */
export interface PageQuery extends SearchQuery {
  readonly order: EventOrder;
  /** The last event of the page before; undefined for the first page. */
  readonly after: Cursor | undefined;
  /** Events at most. */
  readonly limit: number;
}

/**
 * Up to so many candidates are sorted first, where it takes their payload to see whether they match, and then looked at until enough do. They are
 * sorted as whole rows; more have no room in memory.
 */
export const MAX_SORTED = 10_000;

/** What an index is asked for. */
export type IndexLookup = RequiredTerms | LogRange;

/** How the events are looked for. The answer is the same for any. */
export interface SearchPlan {
  /** In the order asked for; together they are all of the time that is asked about. */
  readonly windows: readonly Window[];
  /** What the index of terms is asked for, or that of the log. */
  readonly lookup: IndexLookup | undefined;
  /** Of the windows that may be sifted. */
  readonly prefilters: readonly Prefilter[];
}

/** The windows for a selection, whose limit may be Infinity; see {@link chooseWindows}. */
export function planSearch(query: PageQuery, statistics: StoreStatistics): SearchPlan {
  const { filter, now, order, after } = query;
  const isNewestFirst = order === "time desc";
  let { from, before } = timeRangeOf(filter, now);
  if (after && isNewestFirst) before = Math.min(before, millisOf(after.occurredAt) + 1);
  else if (after) from = Math.max(from, millisOf(after.occurredAt));
  const all = { from, before };
  const singleLookup = [{ from, before, way: "gather", candidates: 0 }] as const;
  const required = filter && requiredTerms(filter);
  const lookup = required && selectiveTerms(required, statistics);
  // The statistics cannot know how rare an id is.
  if (requiredValue(filter, "id") !== undefined) return { windows: singleLookup, lookup, prefilters: [] };
  const offsets = logRange(filter, statistics);
  if (
    offsets !== undefined &&
    (required === undefined || offsets.events <= estimateRows(all, statistics, required))
  )
    return { windows: singleLookup, lookup: offsets, prefilters: [] };
  const unskewed = isSkewedScanCheaper(all, required, statistics) ? unskewedRange(all, filter, now) : all;
  const unfiltered = windowsWithin(unskewed, query, { needs: required, asked: lookup }, statistics);
  const prefilters = prefiltersOf(filter);
  const maxRows = Math.max(MAX_SORTED, query.limit);
  const windows =
    prefilters.length === 0
      ? unfiltered
      : addPrefilters(
          unfiltered,
          { isNewestFirst, pageIndexTerms: pageIndexTermsOf(filter), maxRows },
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

function windowsWithin(
  range: TimeRange,
  { filter, order, limit }: PageQuery,
  { needs: required, asked: lookup }: Readonly<Record<"needs" | "asked", RequiredTerms | undefined>>,
  statistics: StoreStatistics,
): readonly Window[] {
  // For no time at all the index would give what a month has.
  if (required === undefined || lookup === undefined || range.from >= range.before)
    return [{ ...range, scan: "walk", candidates: Infinity }];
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

/** Whether it takes an event's terms or payload to see that it does not match. */
export function needsPayload(filter: Filter | undefined): boolean {
  return filter !== undefined && costOf(filter) > 0;
}

/** About how many events match, as a rule more: by their terms and their times alone. */
export function estimateEvents({ filter, now }: SearchQuery, statistics: StoreStatistics): number {
  const range = logRange(filter, statistics);
  if (range !== undefined) return range.events;
  return estimateRows(
    unskewedRange(timeRangeOf(filter, now), filter, now),
    statistics,
    filter && requiredTerms(filter),
  );
}

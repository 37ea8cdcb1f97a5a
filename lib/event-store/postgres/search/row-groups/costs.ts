import { type SearchQuery } from "#core/store/search.ts";

import { partsOfFilter } from "../../../row-groups/matches/matches.ts";
import { isListName, isPayloadName } from "../../../row-groups/payloads/names.ts";
import { RARE_TERM_RATIO } from "../../../row-groups/terms.ts";
import { timeRangeOf } from "../../../time-range.ts";
import { estimateRows } from "../planner/estimates.ts";
import { estimateEvents } from "../planner/plan.ts";
import { type StoreStatistics } from "../planner/statistics.ts";

// Chooses between reading all groups of a time range and finding the matches with an index. Costs are in µs.

/** Filtering one event in a group. Such columns are small and serve many queries, so they are usually cached. */
const EVENT_COST = 0.01;
/** The same for a filter on the subject or the payload, whose columns may be too large to stay in the cache. */
const WIDE_EVENT_COST = 0.05;

/** What it costs to get one match without row groups. */
export const MATCH_COSTS = {
  /** PostgreSQL finds it and counts it. */
  counted: 4,
  /** The server reads the whole event. */
  scanned: 25,
} as const;

/** PostgreSQL takes this much longer for a match if it must parse the payload. */
const PAYLOAD_COST = 15;

/** With fewer matches than this, a scan is clearly faster than reading the groups of so many events. */
export function fewMatchesAmong(events: number): number {
  return Math.ceil((events * EVENT_COST) / MATCH_COSTS.scanned / 2);
}

/**
 * The time that row groups should save a query, in µs, without what it takes to list them. It is negative if an index is
 * faster, and -Infinity if they cannot serve the filter.
 *
 * @param matchCost One of the {@link MATCH_COSTS}.
 */
export function estimateSaving(query: SearchQuery, matchCost: number, statistics: StoreStatistics): number {
  const parts = partsOfFilter(query);
  if (parts === undefined) return -Infinity;
  const range = timeRangeOf(query.filter, query.now);
  const events = estimateRows(range, statistics);
  // A word barely above the threshold for kept terms will by chance be missing from some groups.
  const hasRareWord = parts.some(
    (part) =>
      typeof part === "number" &&
      estimateRows(range, statistics, { kind: "terms", all: [part] }) < (2 * events) / RARE_TERM_RATIO,
  );
  if (hasRareWord) return -Infinity;
  const testsPayload = parts.some((part) => isPayloadName(part) || isListName(part));
  const eventCost = testsPayload || parts.includes("subject") ? WIDE_EVENT_COST : EVENT_COST;
  const costOfMatch = testsPayload ? matchCost + PAYLOAD_COST : matchCost;
  return estimateEvents(query, statistics) * costOfMatch - events * eventCost;
}

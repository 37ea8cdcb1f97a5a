import { type Filter } from "#core/filter/tree.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { estimateRows } from "../planner/estimates.ts";
import { estimateEvents } from "../planner/plan.ts";
import { type StoreStatistics, storeStatistics } from "../planner/statistics.ts";
import { type TimeRange, timeRangeOf } from "../planner/time-range.ts";
import { cacheOf, MAX_CACHE_BYTES } from "./cache.ts";
import {
  type ColumnName,
  createGroupFilter,
  createUnknownFinder,
  hasPart,
  type Part,
  type RowGroup,
} from "./filter.ts";
import { type ListedGroup, listGroups, MAX_UNGROUPED_OFFSETS } from "./list.ts";
import { loadGroups } from "./load.ts";
import { allRows, type RowIndexes } from "./row-indexes.ts";
import { RARE_TERM_RATIO } from "./terms.ts";

// A row group is a columnar copy of up to a few thousand events from one day. Workers build the groups (build.ts). A query
// lists them (list.ts), loads them through the server's cache (load.ts), and filters them in memory (filter.ts). This file
// does that for facets, histograms and totals, and aggregate/ does it for aggregations.

// Costs in µs: scanning one event in a group, including its share of loading; finding and checking one match in
// PostgreSQL; and starting a row group query.
const GROUP_ROW_COST = 0.01;
const SQL_MATCH_COST = 4;
const STARTUP_COST = 3_000;
/** The limits of {@link isWorthLoading}. Recent days get a higher one, because they are loaded once and queried repeatedly. */
const MAX_SEARCHED = 300_000;
const MAX_SEARCHED_RECENT = 1_000_000;
const RECENT_MS = 2 * 86_400_000;
/** The maximum number of conditions in all filters together. Each is evaluated for every distinct value. */
export const MAX_CONDITIONS = 32;

/** The events and the stored bytes that one summary may load. Larger ones run in SQL instead. */
export const MAX_GROUPED = 1_200_000;
export const MAX_BYTES: number = Math.floor(MAX_CACHE_BYTES / 2);

/** A query over row groups. */
export interface GroupQuery {
  /** Filters over the same time range, each with the fields wanted from its matches. */
  readonly sets: readonly { readonly filter: Filter | undefined; readonly fields: readonly ColumnName[] }[];
  readonly now: number;
}

/** The matching rows of one group, with the requested fields. */
export interface GroupMatches {
  readonly group: Pick<RowGroup, "day" | "times" | "columns">;
  readonly rows: RowIndexes;
}

/** The matches of each set of a query. */
export type MatchesBySet = readonly (readonly GroupMatches[])[];

/**
 * Whether the query's time range has so few events that loading their groups pays off even for a summary that SQL can
 * give exactly without reading many rows.
 */
export function isWorthLoading({ filter, now }: SearchQuery, statistics: StoreStatistics): boolean {
  const range = timeRangeOf(filter, now);
  return (
    estimateRows(range, statistics) <= (range.from >= now - RECENT_MS ? MAX_SEARCHED_RECENT : MAX_SEARCHED)
  );
}

/**
 * Runs {@link findInGroups} if that is estimated to be faster than SQL; otherwise returns undefined.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function findInGroupsIfFaster(
  db: Database,
  query: GroupQuery,
  signal?: AbortSignal,
): Promise<MatchesBySet | undefined> {
  const { sets, now } = query;
  const statistics = await storeStatistics(db);
  const range = timeRangeOf(sets[0]?.filter, now);
  const events = estimateRows(range, statistics);
  const matching = Math.max(...sets.map(({ filter }) => estimateEvents({ filter, now }, statistics)));
  if (events > MAX_GROUPED || events * GROUP_ROW_COST + STARTUP_COST >= matching * SQL_MATCH_COST)
    return undefined;
  // A word barely above the threshold for kept terms will by chance be missing from some group.
  const hasRareWord = createGroupFilter(sets[0]?.filter, now)?.parts.some(
    (part) =>
      typeof part === "number" &&
      estimateRows(range, statistics, { kind: "terms", all: [part] }) < (2 * events) / RARE_TERM_RATIO,
  );
  return hasRareWord === true ? undefined : findInGroups(db, query, signal);
}

/**
 * Finds all matches using row groups; undefined if the groups cannot serve the query.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function findInGroups(
  db: Database,
  query: GroupQuery,
  signal?: AbortSignal,
): Promise<MatchesBySet | undefined> {
  const matchers = query.sets.map(({ filter }) => createGroupFilter(filter, query.now));
  if (!matchers.every((each) => each !== undefined)) return undefined;
  const matched = matchers.flatMap(({ parts }) => parts);
  if (matched.length > MAX_CONDITIONS) return undefined;
  const parts = [...new Set([...query.sets.flatMap(({ fields }) => fields), ...matched])];
  const groups = await listIfFew(db, timeRangeOf(query.sets[0]?.filter, query.now), parts, signal);
  if (groups === undefined) return undefined;
  const found = query.sets.map((): GroupMatches[] => []);
  const finders = query.sets.map(({ filter }, set) =>
    createUnknownFinder(filter, query.now, matchers[set]!.parts),
  );
  // Values are counted by code, so all groups must come from one cache.
  const cache = cacheOf(db);
  let isKnown = true;
  for await (const batch of loadGroups(db, groups, { parts, needsTimes: () => true, cache, signal })) {
    await forEachInTurns(batch, signal, ({ group }) => {
      isKnown &&=
        group !== undefined &&
        parts.every((part) => hasPart(group, part)) &&
        finders.every((findUnknown) => findUnknown(group).length === 0);
      if (group === undefined || !isKnown) return;
      // The matches outlive the batch, so they must not keep its payload values in the heap.
      const kept = { day: group.day, times: group.times, columns: group.columns };
      for (const [set, matcher] of matchers.entries())
        found[set]!.push({ group: kept, rows: matcher.match(group, allRows(group.events)) });
    });
    if (!isKnown) return undefined;
  }
  return found;
}

/** All groups of a range; undefined if they are too many or too large, or one lacks a part. */
async function listIfFew(
  db: Database,
  range: TimeRange,
  parts: readonly Part[],
  signal: AbortSignal | undefined,
): Promise<readonly ListedGroup[] | undefined> {
  const listing = await listGroups(db, { range, maxUngrouped: MAX_UNGROUPED_OFFSETS, sized: parts }, signal);
  if (listing === undefined || listing.from > range.from) return undefined;
  const { groups } = listing;
  if (groups.some((group) => group.bytes === null)) return undefined;
  const events = groups.reduce((sum, group) => sum + group.events, 0);
  const bytes = groups.reduce((sum, group) => sum + (group.bytes ?? 0), 0);
  return events <= MAX_GROUPED && bytes <= MAX_BYTES ? groups : undefined;
}

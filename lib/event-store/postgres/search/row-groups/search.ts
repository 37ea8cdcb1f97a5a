import { setImmediate } from "node:timers/promises";

import { compareStrings } from "#core/filter/strings.ts";
import { type Database } from "#postgres/db/pool.ts";

import { estimateRows } from "../planner/estimates.ts";
import { RARE_TERM_RATIO } from "./terms.ts";
import { allRows } from "./row-indexes.ts";
import { type ColumnName, createGroupFilter } from "./filter.ts";
import { type GroupMatches, type GroupQuery, MAX_GROUPED, readGroups } from "./read.ts";
import { estimateEvents } from "../planner/plan.ts";
import { storeStatistics } from "../planner/statistics.ts";
import { timeRangeOf } from "../planner/time-range.ts";

// A row group is a columnar copy of up to a few thousand events from one day. Workers build the groups (build.ts), and
// the server caches them (cache.ts) and scans them in memory to compute facets, histograms and totals.

// Costs in µs: scanning one event in a group, including its share of loading; finding and checking one match in
// PostgreSQL; and starting a row group query.
const GROUP_ROW_COST = 0.01;
const SQL_MATCH_COST = 4;
const STARTUP_COST = 3_000;
const MAX_BUSY_MS = 10;
/**
 * The maximum number of events to scan for facets or a total, as loading takes 0.5 µs each, and SQL stops counting at a
 * limit. Recent days get a higher one, because they are loaded once and queried repeatedly. A histogram in SQL reads
 * every match, so it takes as many events as one query may load.
 */
const MAX_SEARCHED = 300_000;
const MAX_SEARCHED_RECENT = 1_000_000;
const RECENT_MS = 2 * 86_400_000;
/** The maximum number of conditions in all filters together. Each is evaluated for every distinct value. */
const MAX_CONDITIONS = 32;

/** The matches of each set of a query. */
export type MatchesBySet = readonly (readonly GroupMatches[])[];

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
  const maxCounted = range.from >= now - RECENT_MS ? MAX_SEARCHED_RECENT : MAX_SEARCHED;
  const limit = query.isTimed ? MAX_GROUPED : maxCounted;
  if (events > limit || events * GROUP_ROW_COST + STARTUP_COST >= matching * SQL_MATCH_COST) return undefined;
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
  const read = await readGroups(db, query, matched, signal);
  if (read === undefined) return undefined;
  const found = read.recent.map((recent) => [recent]);
  let since = performance.now();
  for (const group of read.groups) {
    if (performance.now() - since > MAX_BUSY_MS) {
      // Yield to the event loop.
      await setImmediate();
      signal?.throwIfAborted();
      since = performance.now();
    }
    for (const [set, matcher] of matchers.entries())
      found[set]!.push({ group, rows: matcher.match(group, allRows(group.events)) });
  }
  return found;
}

/** Distinct values with their counts. */
export type Counts = Iterable<readonly [value: string, count: number]>;

/** Counts the values of one field among a set's matches. */
export function tally(found: readonly GroupMatches[], name: ColumnName): Counts {
  const { values } = found[0]!.group.columns.get(name)!;
  const counts = new Uint32Array(values.length + 1);
  for (const { group, rows } of found) {
    const { codes } = group.columns.get(name)!;
    for (let at = 0; at < rows.length; at += 1) counts[codes[rows[at]!]!]! += 1;
  }
  const all: [string, number][] = [];
  for (let code = 1; code < counts.length; code += 1)
    if (counts[code]! > 0) all.push([values[code - 1]!, counts[code]!]);
  return all;
}

/** The top values, most frequent first, with ties ordered by value. */
export function mostFrequent(
  counts: Counts,
  limit: number,
  compare: (a: string, b: string) => number = compareStrings,
): readonly { readonly value: string; readonly count: number }[] {
  const top: { readonly value: string; readonly count: number }[] = [];
  for (const [value, count] of counts) {
    const last = top[limit - 1];
    if (
      last !== undefined &&
      (count < last.count || (count === last.count && compare(value, last.value) > 0))
    )
      continue;
    const at = top.findIndex(
      (each) => each.count < count || (each.count === count && compare(value, each.value) < 0),
    );
    top.splice(at < 0 ? top.length : at, 0, { value, count });
    if (top.length > limit) top.pop();
  }
  return top;
}

/** The total number of matches. */
export function countMatches(found: readonly GroupMatches[]): number {
  return found.reduce((sum, { rows }) => sum + rows.length, 0);
}

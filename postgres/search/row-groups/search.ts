import { setImmediate } from "node:timers/promises";

import { compareStrings } from "#core/filter/strings.ts";

import { estimateRows } from "../planner/estimates.ts";
import { RARE_TERM_RATIO } from "./build.ts";
import { allRows } from "./row-indexes.ts";
import { type Database } from "../../db/pool.ts";
import { type ColumnName, createGroupFilter } from "./filter.ts";
import { type GroupMatches, type GroupQuery, readGroups } from "./read.ts";
import { estimateEvents } from "../planner/plan.ts";
import { storeStatistics } from "../planner/statistics.ts";
import { timeRangeOf } from "../planner/time-range.ts";

// In µs: what it takes to go through one event of the groups, with a share of reading it once; PostgreSQL to find one that matches and look at it; and to
// begin with the groups.
const GROUP_ROW_COST = 0.01;
const SQL_MATCH_COST = 4;
const STARTUP_COST = 3_000;
const MAX_BUSY_MS = 10;
/** More events are not gone through, as it takes half a microsecond to read each. Those of the last days are asked about again and again, and read once. */
const MAX_SEARCHED = 300_000;
const MAX_SEARCHED_RECENT = 1_000_000;
const RECENT_MS = 2 * 86_400_000;
/** Conditions on columns, of all filters together: each is asked of all values that there are. */
const MAX_CONDITIONS = 32;

/** Of each set of a query the events that match. */
export type MatchesBySet = readonly (readonly GroupMatches[])[];

/**
 * As {@link findInGroups}, where that takes less than to have PostgreSQL look for the events; else undefined.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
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
  const limit = range.from >= now - RECENT_MS ? MAX_SEARCHED_RECENT : MAX_SEARCHED;
  if (events > limit || events * GROUP_ROW_COST + STARTUP_COST >= matching * SQL_MATCH_COST) return undefined;
  // Of a word that is hardly more frequent than those that are left out, some group has too few by chance.
  const hasRareWord = createGroupFilter(sets[0]?.filter, now)?.parts.some(
    (part) =>
      typeof part === "number" &&
      estimateRows(range, statistics, { kind: "terms", all: [part] }) < (2 * events) / RARE_TERM_RATIO,
  );
  return hasRareWord === true ? undefined : findInGroups(db, query, signal);
}

/**
 * All events that match, by their groups; undefined where these cannot tell.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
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
      // Others have their turn.
      await setImmediate();
      signal?.throwIfAborted();
      since = performance.now();
    }
    for (const [set, matcher] of matchers.entries())
      found[set]!.push({ group, rows: matcher.match(group, allRows(group.events)) });
  }
  return found;
}

/** Values, each once, and how often each is there. */
export type Counts = Iterable<readonly [value: string, count: number]>;

/** How often the events of a set have each value of one of its fields. */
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

/** The most frequent, most frequent first, equally frequent ones by value. */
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

/** How many events match. */
export function countMatches(found: readonly GroupMatches[]): number {
  return found.reduce((sum, { rows }) => sum + rows.length, 0);
}

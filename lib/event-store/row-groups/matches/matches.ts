import { microsOf } from "#core/filter/time-bounds.ts";
import { conditionsOf, type TimeValue } from "#core/filter/tree.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { millisOf, overlaps, type TimeRange, timeRangeOf } from "../../time-range.ts";
import { createGroupFilter, createUnknownFinder, type GroupFilter } from "../filter.ts";
import { hasPart, type Part, type RowGroup } from "../group.ts";
import { type GroupSource, type ListedGroup } from "../listing.ts";
import { loadGroups, type Wanted } from "../load.ts";
import { allRows, type RowIndexes } from "../row-indexes.ts";
import { type TimePrecision } from "../times.ts";
import { type Days, splitByDays } from "./days.ts";
import { withTimeForReceiveTime } from "./receive-times.ts";
import { ScannedTimes } from "./scanned-times.ts";

// A row group is a columnar copy of up to a few thousand events from one day. Workers build the groups (../collect.ts). A query
// has its store list them (../listing.ts), loads them through the server's cache (../load.ts), and filters them in memory
// (../filter.ts). This file does that for aggregations (../aggregate/), and for the summaries of the store in PostgreSQL.
//
// It takes a few days at a time, newest first. It first finds the times at which their columns cannot answer, then yields
// the matching rows at all other times, and then asks its caller to scan the events at those times. It holds only one batch
// of groups at once, so its memory does not depend on the range.

/** The maximum number of conditions in a filter. Each is evaluated for every distinct value. */
const MAX_CONDITIONS = 32;

/** A filter, and what is needed of its matches. */
export interface MatchQuery extends SearchQuery {
  /** The events that have no known value for one of these are scanned. */
  readonly parts: readonly Part[];
  /** What is needed of the times of a group, given their range. */
  readonly timesFor?: (range: TimeRange) => TimePrecision;
  /**
   * What else to load of a group, if it stores that. This is asked shortly before the group's matches are yielded, so the
   * answer can depend on the matches so far.
   */
  readonly alsoWanted?: ((range: TimeRange) => Wanted) | undefined;
}

/** The matching rows of one group. There may be none. */
export interface GroupMatches {
  readonly group: RowGroup;
  readonly rows: RowIndexes;
}

/** Each match is in exactly one step. */
export type MatchStep =
  /** Iterating does the filtering, so pause between the groups. A step without groups only shows progress. */
  | { readonly kind: "rows"; readonly matches: Iterable<GroupMatches> }
  /** The caller must scan each list of ranges. The matches are among about so many events. That is Infinity if it is not known. */
  | { readonly kind: "scan"; readonly scans: readonly (readonly TimeRange[])[]; readonly events: number }
  /** A group was replaced, as by an erasure, before all that was needed of it was cached. No step follows. */
  | { readonly kind: "lost" };

const PROGRESS: MatchStep = { kind: "rows", matches: [] };

/** The parts that the columns need for a filter; undefined if it needs the events themselves. */
export function partsOfFilter({ filter, now }: SearchQuery): readonly Part[] | undefined {
  const parts = createGroupFilter(withTimeForReceiveTime(filter), now)?.parts;
  return parts !== undefined && parts.length <= MAX_CONDITIONS ? parts : undefined;
}

/**
 * Yields the matches of a filter that has {@link partsOfFilter}.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function* readMatches(
  source: GroupSource,
  query: MatchQuery,
  signal: AbortSignal | undefined,
): AsyncGenerator<MatchStep, void> {
  const reader = createReader(source, query, signal);
  let left = timeRangeOf(query.filter, query.now);
  while (left.from < left.before) {
    const listing = await source.list(left);
    if (listing === undefined) return yield { kind: "scan", scans: [[left]], events: Infinity };
    for (const days of splitByDays(listing)) {
      const isComplete = yield* readDays(reader, days);
      if (!isComplete) return yield { kind: "lost" };
    }
    left = { from: left.from, before: listing.from };
  }
}

/** A query, compiled for the columns. */
interface Reader {
  readonly source: GroupSource;
  readonly query: MatchQuery;
  readonly signal: AbortSignal | undefined;
  readonly matcher: GroupFilter;
  readonly findUnknown: (group: RowGroup) => RowIndexes;
  /** The parts of both the filter and the query. */
  readonly parts: readonly Part[];
  readonly timesFor: (range: TimeRange) => TimePrecision;
  /** Where the columns can have matches. A condition on `receive_time` can make this shorter than the query's range. */
  readonly range: TimeRange;
}

function createReader(source: GroupSource, query: MatchQuery, signal: AbortSignal | undefined): Reader {
  const { now } = query;
  const filter = withTimeForReceiveTime(query.filter);
  const matcher = createGroupFilter(filter, now)!;
  const parts = [...new Set([...matcher.parts, ...query.parts])];
  const bounds = (filter === undefined ? [] : conditionsOf(filter)).flatMap((each) =>
    each.kind === "compare" && each.field.kind === "time"
      ? millisOf(microsOf(each.value as TimeValue, now))
      : [],
  );
  const timesFor = (range: TimeRange): TimePrecision => {
    const crossesBound = bounds.some((bound) => bound >= range.from && bound < range.before);
    return crossesBound ? "exact" : (query.timesFor?.(range) ?? "none");
  };
  const findUnknown = createUnknownFinder(filter, now, parts);
  return { source, query, signal, matcher, findUnknown, parts, timesFor, range: timeRangeOf(filter, now) };
}

/** Returns false if a group was lost. */
async function* readDays(reader: Reader, days: Days): AsyncGenerator<MatchStep, boolean> {
  const { source, query, signal, matcher, parts } = reader;
  const scanned = new ScannedTimes(days);
  const usable = yield* findScannedTimes(reader, days, scanned);
  if (await source.isOneScanFaster?.(days, scanned.scans.length)) {
    yield { kind: "scan", scans: [[{ from: days.from, before: days.before }]], events: Infinity };
    return true;
  }
  const wantedOf = (listed: ListedGroup): Wanted => {
    const also = query.alsoWanted?.(listed);
    const times = scanned.touches(listed) ? "exact" : reader.timesFor(listed);
    if (also === undefined) return { parts, times };
    return {
      parts: [...parts, ...also.parts],
      times: times === "exact" || also.times === "none" ? times : also.times,
    };
  };
  const needed = usable.filter((listed) => !scanned.covers(listed));
  for await (const batch of loadGroups(source, needed, wantedOf, signal)) {
    if (!batch.every(({ group }) => hasParts(group, parts))) return false;
    const matches = batch.values().map(({ listed, group }) => ({
      group: group!,
      rows: matcher.match(group!, scanned.unscannedRows(group!, listed)),
    }));
    yield { kind: "rows", matches };
  }
  const events = scanned.neededEvents;
  if (events > 0) yield { kind: "scan", scans: scanned.scans, events };
  return true;
}

/** Adds the times of the events that the columns cannot answer for. Returns the groups that have other events. */
async function* findScannedTimes(
  { source, signal, findUnknown, parts, timesFor, range }: Reader,
  days: Days,
  scanned: ScannedTimes,
): AsyncGenerator<MatchStep, readonly ListedGroup[]> {
  const usable: ListedGroup[] = [];
  const unknown = new Map<ListedGroup, RowIndexes>();
  const inRange = days.groups.filter((listed) => overlaps(listed, range));
  const wantedOf = (listed: ListedGroup): Wanted => ({ parts, times: timesFor(listed) });
  for await (const batch of loadGroups(source, inRange, wantedOf, signal)) {
    await forEachInTurns(batch, signal, ({ listed, group }) => {
      const rows = group === undefined ? allRows(listed.events) : findUnknown(group);
      if (rows.length > 0) unknown.set(listed, rows);
      if (hasParts(group, parts) && rows.length < listed.events) usable.push(listed);
    });
    yield PROGRESS;
  }
  const onlyTimes: Wanted = { parts: [], times: "exact" };
  for await (const batch of loadGroups(source, [...unknown.keys()], () => onlyTimes, signal)) {
    await forEachInTurns(batch, signal, ({ listed, group }) => {
      if (group === undefined) scanned.addRange(listed, listed.events);
      else scanned.addRows(group, unknown.get(listed)!);
    });
    yield PROGRESS;
  }
  return usable;
}

function hasParts(group: RowGroup | undefined, parts: readonly Part[]): boolean {
  return group !== undefined && parts.every((part) => hasPart(group, part));
}

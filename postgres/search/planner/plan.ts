import { costOf } from "#core/filter/cost.ts";
import { type Filter } from "#core/filter/tree.ts";

import { estimateRows, rareNeeds } from "./estimates.ts";
import { logRange, type OffsetsOfPartitions } from "./log-range.ts";
import { keyedNeeds } from "./page-keys.ts";
import { chooseWindows, type Window, type WindowQuery } from "./windows.ts";
import { type Sieve, sievesOf } from "./prefilter.ts";
import { siftWindows } from "./prefiltered-windows.ts";
import { areSkewedFewer, punctualPart, skewedWindows } from "./skew.ts";
import { type StoreStatistics } from "./store-statistics.ts";
import { millisOf, type Stretch, stretchOf } from "./time-range.ts";
import { checksOf, type TermNeeds, termNeeds } from "./term-needs.ts";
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
export interface Question {
  /** undefined: all. */
  readonly filter: Filter | undefined;
  /** The moment from which relative times of the filter count, in milliseconds since 1970. */
  readonly now: number;
}

/** Events in an order, from a place on. */
export interface Selection extends Question {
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
export const SORTED = 10_000;

/** What an index is asked for. */
export type Needs = TermNeeds | OffsetsOfPartitions;

/** How the events are looked for. The answer is the same for any. */
export interface Windows {
  /** In the order asked for; together they are all of the time that is asked about. */
  readonly windows: readonly Window[];
  /** What the index of terms is asked for, or that of the log. */
  readonly needs: Needs | undefined;
  /** Of the windows that may be sifted. */
  readonly sieves: readonly Sieve[];
}

/** The windows for a selection, whose limit may be Infinity; see {@link chooseWindows}. */
export function windowsFor(selection: Selection, statistics: StoreStatistics): Windows {
  const { filter, now, order, after } = selection;
  const isNewestFirst = order === "time desc";
  let { from, before } = stretchOf(filter, now);
  if (after && isNewestFirst) before = Math.min(before, millisOf(after.occurredAt) + 1);
  else if (after) from = Math.max(from, millisOf(after.occurredAt));
  const all = { from, before };
  const atOnce = [{ from, before, way: "gather", candidates: 0 }] as const;
  const needs = filter && termNeeds(filter);
  const asked = needs && rareNeeds(needs, statistics);
  // The statistics cannot know how rare an id is.
  if (requiredValue(filter, "id") !== undefined) return { windows: atOnce, needs: asked, sieves: [] };
  const offsets = logRange(filter, statistics);
  if (
    offsets !== undefined &&
    (needs === undefined || offsets.events <= estimateRows(all, statistics, needs))
  )
    return { windows: atOnce, needs: offsets, sieves: [] };
  const own = areSkewedFewer(all, needs, statistics) ? punctualPart(all, filter, now) : all;
  const unsifted = windowsWithin(own, selection, { needs, asked }, statistics);
  const sieves = sievesOf(filter);
  const most = Math.max(SORTED, selection.limit);
  const windows =
    sieves.length === 0
      ? unsifted
      : siftWindows(unsifted, { isNewestFirst, keyed: keyedNeeds(filter), most }, statistics);
  const earlier = skewedWindows({ from, before: own.from }, statistics);
  const later = skewedWindows({ from: own.before, before }, statistics);
  return {
    windows: isNewestFirst
      ? [...later.toReversed(), ...windows, ...earlier.toReversed()]
      : [...earlier, ...windows, ...later],
    needs: asked,
    sieves,
  };
}

function windowsWithin(
  stretch: Stretch,
  { filter, order, limit }: Selection,
  { needs, asked }: Readonly<Record<"needs" | "asked", TermNeeds | undefined>>,
  statistics: StoreStatistics,
): readonly Window[] {
  // For no time at all the index would give what a month has.
  if (needs === undefined || asked === undefined || stretch.from >= stretch.before)
    return [{ ...stretch, way: "walk", candidates: Infinity }];
  const [kinds, depth] = [blockKinds(filter), depthOf(filter, needs)];
  return chooseWindows(
    {
      ...stretch,
      needs,
      asked,
      keyed: keyedNeeds(filter),
      kinds,
      depth,
      isNewestFirst: order === "time desc",
      limit,
    },
    statistics,
  );
}

function depthOf(filter: Filter | undefined, needs: TermNeeds): WindowQuery["depth"] {
  if (!isDeep(filter)) return "attributes";
  return checksOf(needs) === undefined ? "payload" : "terms";
}

/** Whether it takes an event's terms or payload to see that it does not match. */
export function isDeep(filter: Filter | undefined): boolean {
  return filter !== undefined && costOf(filter) > 0;
}

/** About how many events match, as a rule more: by their terms and their times alone. */
export function estimateEvents({ filter, now }: Question, statistics: StoreStatistics): number {
  const range = logRange(filter, statistics);
  if (range !== undefined) return range.events;
  return estimateRows(
    punctualPart(stretchOf(filter, now), filter, now),
    statistics,
    filter && termNeeds(filter),
  );
}

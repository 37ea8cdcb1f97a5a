import { hash } from "node:crypto";

import { matchesSource } from "#core/retention/sources.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { type FullKey } from "#core/store/writer.ts";
import { DAY_MICROS, DAY_MS } from "#core/time-units.ts";
import { type DayRange, type IndexRange, isShort, type ShortIndex } from "./catalog/indices.ts";

/** The days that indices can hold: the years 0 to 9999. */
export const ALL_DAYS: DayRange = { firstDay: -719_528, endDay: 2_932_897 };

/** How new indices divide time. */
export interface Layout {
  readonly prefix: string;
  /** The length of an index for events within the retention. */
  readonly indexDays: number;
  /** How far back the retention reaches. */
  readonly retentionDays: number;
}

/** The day of a time in microseconds, counted from 1970. */
export function dayOf(time: bigint): number {
  return Number(floorMicros(time, DAY_MICROS) / DAY_MICROS);
}

/** The times that an index holds, in milliseconds since 1970. */
export function spanOf({ firstDay, endDay }: Pick<IndexRange, "firstDay" | "endDay">): TimeSpan {
  return { from: firstDay * DAY_MS, before: endDay * DAY_MS };
}

/** Whether a day is in a range. */
export function hasDay({ firstDay, endDay }: DayRange, day: number): boolean {
  return firstDay <= day && day < endDay;
}

/** Whether two ranges have a day in common. */
export function shareDays(first: DayRange, second: DayRange): boolean {
  return first.firstDay < second.endDay && second.firstDay < first.endDay;
}

/** Divides indices, which are oldest first, into the smallest groups that have no day in common. */
export function groupByTime<T extends IndexRange>(indices: readonly T[]): T[][] {
  const groups: T[][] = [];
  let endDay = -Infinity;
  for (const index of indices) {
    if (index.firstDay >= endDay) groups.push([]);
    groups.at(-1)!.push(index);
    endDay = Math.max(endDay, index.endDay);
  }
  return groups;
}

/** The long index of a day, if there is one. */
export function indexOfDay<T extends IndexRange>(indices: readonly T[], day: number): T | undefined {
  return indices.find((index) => hasDay(index, day) && !isShort(index));
}

/** The part of an event's key that chooses its index. */
export type RoutingKey = Pick<FullKey, "occurredAt" | "source">;

/** The only one of all listed indices that can have the document with a key. To write a new document, call `routeKeys` first. */
export function indexOfKey<T extends IndexRange>(indices: readonly T[], key: RoutingKey): T | undefined {
  const day = dayOf(key.occurredAt);
  const short = indices.find(
    (index) => isShort(index) && hasDay(index, day) && matchesSource(index.pattern, key.source),
  );
  return short ?? indexOfDay(indices, day);
}

/**
 * Chooses the long index for a day that has none. Outside the retention, an index is about half as long as it is far away,
 * so that events with stray times cannot exhaust the cluster's shards.
 */
export function planIndex(
  layout: Layout,
  existing: readonly IndexRange[],
  day: number,
  today: number,
): IndexRange {
  const distance = Math.max(day - today, today - layout.retentionDays - day);
  let length = layout.indexDays;
  while (length * 4 <= distance) length *= 2;
  const start = Math.floor(day / length) * length;
  const before = existing.map((each) => each.endDay).filter((end) => end <= day);
  const after = existing.map((each) => each.firstDay).filter((first) => first > day);
  const firstDay = Math.max(start, ALL_DAYS.firstDay, ...before);
  const endDay = Math.min(start + length, ALL_DAYS.endDay, ...after);
  return {
    name: `${layout.prefix}-events-${formatDay(firstDay)}-${formatDay(endDay - 1)}`,
    firstDay,
    endDay,
  };
}

/** Chooses the short index for a pattern and a day. A name cannot have every character, so it has a hash of the pattern. */
export function planShortIndex(prefix: string, pattern: string, day: number): ShortIndex {
  const name = `${prefix}-events-${formatDay(day)}-${formatDay(day)}-short-${hash("sha256", pattern).slice(0, 10)}`;
  return { name, pattern, firstDay: day, endDay: day + 1 };
}

/** Whether a name is one that {@link planShortIndex} chose. */
export function isShortName(name: string): boolean {
  return /-short-\w{10}$/.test(name);
}

/** The days of an index with a name that {@link planIndex} or {@link planShortIndex} chose; undefined for any other name. */
export function parseIndexName(prefix: string, name: string): IndexRange | undefined {
  const [, owner, first, last] =
    /^(.+)-events-(\d{4}\.\d\d\.\d\d)-(\d{4}\.\d\d\.\d\d)(?:-short-\w{10})?$/.exec(name) ?? [];
  return owner === prefix ? { name, firstDay: parseDay(first!), endDay: parseDay(last!) + 1 } : undefined;
}

function formatDay(day: number): string {
  return new Date(day * DAY_MS).toISOString().slice(0, 10).replaceAll("-", ".");
}

function parseDay(text: string): number {
  return Date.parse(text.replaceAll(".", "-")) / DAY_MS;
}

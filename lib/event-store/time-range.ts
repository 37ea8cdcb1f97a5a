import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeBounds, timeIs } from "#core/filter/time-bounds.ts";
import { type Filter, type TimeField } from "#core/filter/tree.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";
import { encodeTimestamptz, encodeTimestamptzs } from "#postgres/db/encoding/binary-format.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

/** A half-open time range, in whole milliseconds since 1970. */
export interface TimeRange {
  /** Inclusive; -Infinity if unbounded. */
  readonly from: number;
  /** Exclusive; Infinity if unbounded. */
  readonly before: number;
}

/**
 * The smallest range that holds every match of a filter evaluated at `now`. `by` is the time field and defaults to
 * `time`.
 */
export function timeRangeOf(filter: Filter | undefined, now: number, by?: TimeField["name"]): TimeRange {
  const { from, before } = filter ? timeBounds(filter, now, by) : {};
  return {
    from: from === undefined ? -Infinity : millisOf(from),
    before: before === undefined ? Infinity : millisOf(before - 1n) + 1,
  };
}

/** A filter that starts with conditions for the ends of a range. */
export function withinRange(filter: Filter | undefined, { from, before }: TimeRange): Filter | undefined {
  const conditions: Filter[] = [];
  if (Number.isFinite(from)) conditions.push(timeIs(">=", BigInt(from) * 1_000n));
  if (Number.isFinite(before)) conditions.push(timeIs("<", BigInt(before) * 1_000n));
  if (filter !== undefined) conditions.push(filter);
  return joinFilters("and", conditions);
}

/** Rounds down exactly, even before 1970 and after 2255, when a double cannot hold every microsecond. */
export function millisOf(micros: bigint): number {
  return Number(floorMicros(micros, 1_000n) / 1_000n);
}

/** The range between two times given in either order. */
export function between(a: number, b: number): TimeRange {
  return { from: Math.min(a, b), before: Math.max(a, b) };
}

/** The intersection of two ranges. If they are disjoint, it ends before it starts. */
export function intersect(a: TimeRange, b: TimeRange): TimeRange {
  return { from: Math.max(a.from, b.from), before: Math.min(a.before, b.before) };
}

/** Whether two ranges have any time in common. */
export function overlaps(a: TimeRange, b: TimeRange): boolean {
  return Math.max(a.from, b.from) < Math.min(a.before, b.before);
}

/** The smallest range that contains all the given ranges. */
export function spanOf(ranges: readonly TimeRange[]): TimeRange {
  return {
    from: Math.min(...ranges.map(({ from }) => from)),
    before: Math.max(...ranges.map(({ before }) => before)),
  };
}

/** The same times as disjoint ranges, oldest first, none of which is empty. */
export function merge(ranges: readonly TimeRange[]): readonly TimeRange[] {
  const merged: TimeRange[] = [];
  for (const range of ranges
    .filter(({ from, before }) => from < before)
    .toSorted((a, b) => a.from - b.from)) {
    const last = merged.at(-1);
    merged.push(last !== undefined && range.from <= last.before ? spanOf([merged.pop()!, range]) : range);
  }
  return merged;
}

/** SQL: a range's two bounds as parameters. */
export function bindRange({ from, before }: TimeRange, { bind }: Parameters): readonly [string, string] {
  const timestamp = (millis: number): string => bind(encodeTimestamptz(toMicros(millis)), "timestamptz");
  return [timestamp(from), timestamp(before)];
}

/** SQL: one bound of each range, as an array parameter. */
export function bindBounds(
  ranges: readonly TimeRange[],
  bound: keyof TimeRange,
  { bind }: Parameters,
): string {
  return bind(encodeTimestamptzs(ranges.map((each) => toMicros(each[bound]))), "timestamptz[]");
}

/** SQL: whether a timestamp is within bounds, in a form that an index serves. */
export function isWithin(timestamp: string, [from, before]: readonly [string, string]): string {
  return `${timestamp} >= ${from} and ${timestamp} < ${before}`;
}

/** SQL: whether an event occurred within bounds, in a form that allows partition pruning but that no index serves. */
export function occursWithin([from, before]: readonly [string, string]): string {
  return `occurred_at >= all (array[${from}]) and occurred_at < all (array[${before}])`;
}

/** Beyond PostgreSQL's timestamp range in either direction. */
const OUT_OF_RANGE_MS = 1e16;

function toMicros(millis: number): bigint {
  return BigInt(Math.max(-OUT_OF_RANGE_MS, Math.min(millis, OUT_OF_RANGE_MS))) * 1_000n;
}

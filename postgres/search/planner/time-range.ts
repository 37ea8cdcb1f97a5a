import { timeBounds } from "#core/filter/time-bounds.ts";
import { type Filter, type TimeField } from "#core/filter/tree.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";

import { encodeTimestamptz, encodeTimestamptzs } from "../../db/binary-format.ts";
import { type Parameters } from "../../db/parameters.ts";

/** Some of the time, in whole milliseconds since 1970. */
export interface TimeRange {
  /** The first moment; -Infinity: none is too early. */
  readonly from: number;
  /** The first moment after it; Infinity: none is too late. */
  readonly before: number;
}

/** The shortest stretch that has all events which a filter matches, asked at `now`; by their `time` unless said otherwise. */
export function timeRangeOf(filter: Filter | undefined, now: number, by?: TimeField["name"]): TimeRange {
  const { from, before } = filter ? timeBounds(filter, now, by) : {};
  return {
    from: from === undefined ? -Infinity : millisOf(from),
    before: before === undefined ? Infinity : millisOf(before - 1n) + 1,
  };
}

/** Cut, not rounded, also before 1970, and after 2255, where a double does not hold every microsecond. */
export function millisOf(micros: bigint): number {
  return Number(floorMicros(micros, 1_000n) / 1_000n);
}

/** The time from the earlier of two moments to the later. */
export function between(a: number, b: number): TimeRange {
  return { from: Math.min(a, b), before: Math.max(a, b) };
}

/** What two stretches share; it ends before it begins where that is nothing. */
export function intersect(a: TimeRange, b: TimeRange): TimeRange {
  return { from: Math.max(a.from, b.from), before: Math.min(a.before, b.before) };
}

/** Whether two stretches share a moment. */
export function overlaps(a: TimeRange, b: TimeRange): boolean {
  return Math.max(a.from, b.from) < Math.min(a.before, b.before);
}

/** The shortest stretch that has all of some. */
export function spanOf(ranges: readonly TimeRange[]): TimeRange {
  return {
    from: Math.min(...ranges.map(({ from }) => from)),
    before: Math.max(...ranges.map(({ before }) => before)),
  };
}

/** SQL: the first moment of a stretch and the first after it. */
export function bindRange({ from, before }: TimeRange, { bind }: Parameters): readonly [string, string] {
  const timestamp = (millis: number): string => bind(encodeTimestamptz(toMicros(millis)), "timestamptz");
  return [timestamp(from), timestamp(before)];
}

/** SQL: one of the bounds of each of some stretches, as an array. */
export function bindBounds(
  ranges: readonly TimeRange[],
  bound: keyof TimeRange,
  { bind }: Parameters,
): string {
  return bind(encodeTimestamptzs(ranges.map((each) => toMicros(each[bound]))), "timestamptz[]");
}

/** SQL: whether a moment is within bounds, in the form that an index serves. */
export function isWithin(timestamp: string, [from, before]: readonly [string, string]): string {
  return `${timestamp} >= ${from} and ${timestamp} < ${before}`;
}

/** SQL: whether an event occurred within bounds, in a form that tells PostgreSQL which months to leave out, and that no index serves. */
export function occursWithin([from, before]: readonly [string, string]): string {
  return `occurred_at >= all (array[${from}]) and occurred_at < all (array[${before}])`;
}

/** Beyond PostgreSQL's range in either direction, in milliseconds. */
const OUT_OF_RANGE_MS = 1e16;

function toMicros(millis: number): bigint {
  return BigInt(Math.max(-OUT_OF_RANGE_MS, Math.min(millis, OUT_OF_RANGE_MS))) * 1_000n;
}

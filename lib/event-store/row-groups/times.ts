import { type RowIndexes } from "./row-indexes.ts";

// Exact times take eight bytes for each event, which is more than most questions need of all other columns together. A
// histogram or a grouping by period needs only the minute, and a group's events are nearly in order. So the cache can keep
// the runs of rows that have the same minute instead:
//
//   times     09:00:10  09:00:50  06:30:00  09:01:05  09:01:20
//   minutes   540                 390       541
//   ends      2                   3         5

/** How much of a group's times a reader needs. Each precision includes the ones before it. */
export type TimePrecision = "none" | "minutes" | "exact";

/** The minutes of a group's events, with run-length encoding. */
export interface MinuteRuns {
  /** By run: the minute of the day. */
  readonly minutes: Uint16Array;
  /** By run: the row after its last. */
  readonly ends: Uint16Array;
}

const MINUTE_MICROS = 60_000_000;

/** @param times By row, in microseconds since the start of the day. */
export function toMinuteRuns(times: Float64Array): MinuteRuns {
  const minutes: number[] = [];
  const ends: number[] = [];
  let previous = -1;
  for (let row = 0; row < times.length; row += 1) {
    const minute = Math.floor(times[row]! / MINUTE_MICROS);
    if (minute === previous) continue;
    if (row > 0) ends.push(row);
    minutes.push(minute);
    previous = minute;
  }
  ends.push(times.length);
  return { minutes: new Uint16Array(minutes), ends: new Uint16Array(ends) };
}

/**
 * Visits each range of `rows`, from the index `start` up to `end`, that is in one run. A minute may have several.
 *
 * @param rows Ascending, but a row may repeat.
 */
export function forEachMinute(
  { minutes, ends }: MinuteRuns,
  rows: RowIndexes,
  visit: (minute: number, start: number, end: number) => void,
): void {
  const { length } = rows;
  let run = 0;
  let start = 0;
  while (start < length) {
    while (ends[run]! <= rows[start]!) run += 1;
    const endRow = ends[run]!;
    let end = start + 1;
    while (end < length && rows[end]! < endRow) end += 1;
    visit(minutes[run]!, start, end);
    start = end;
  }
}

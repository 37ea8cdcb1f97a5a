import { floorMicros } from "#core/encoding/timestamp.ts";
import { type ExaminedEvent } from "#core/filter/examine.ts";
import { type Histogram, MAX_BUCKETS } from "#core/store/search.ts";
import { type BucketCount, intervalFor, INTERVALS, toHistogram } from "#core/store/summaries.ts";
import { DAY_SECONDS } from "#core/time-units.ts";

import { type Codes, type RowGroup, timeRangeOfGroup } from "../../../../row-groups/group.ts";
import { type Wanted } from "../../../../row-groups/load.ts";
import { type RowIndexes } from "../../../../row-groups/row-indexes.ts";
import { forEachMinute, type MinuteRuns } from "../../../../row-groups/times.ts";
import { type TimeRange } from "../../../../time-range.ts";
import { type Summary } from "./summarize.ts";

// A histogram's interval depends on its first and last match, which are known only at the end. So it starts with buckets of
// a second, and merges them whenever the matches so far need a longer interval:
//
//   the matches span   100 s   10 min   3 hours   a year
//   a bucket has       1 s     15 s     5 min     a day, although the interval is a week
//
// Each interval up to a day is a multiple of the one before. Beyond that they are not, so buckets stay a day long until the
// end. The longer the buckets, the less is loaded of a group's times. Times in this file are in seconds since 1970.

const MINUTE = 60;
/** A bucket has a counter for the events without a severity, and one for each range of four severities. */
const COUNTERS = 7;
/** The counters of one group's buckets. All histograms share it, because adding a group never pauses and leaves it empty. */
const GROUP_COUNTS = new Int32Array(COUNTERS * Math.max(MAX_BUCKETS, DAY_SECONDS / MINUTE));

/** Builds the histogram of the matches that are added to it, in any order. */
export class HistogramSummary implements Summary {
  readonly parts = ["severity"] as const;
  #first = Infinity;
  #last = -Infinity;
  #interval = INTERVALS[0]!;
  /** The counters of each bucket, by its start. */
  #buckets = new Map<number, number[]>();

  readonly alsoWanted = (range: TimeRange): Wanted => {
    if (this.#isOneBucket(range)) return { parts: [], times: "none" };
    return { parts: [], times: this.#width >= MINUTE ? "minutes" : "exact" };
  };

  addRows(group: RowGroup, rows: RowIndexes): void {
    if (rows.length === 0) return;
    const severities = group.columns.get("severity")!.codes;
    const midnight = Number(group.day / 1_000_000n);
    const range = timeRangeOfGroup(group);
    if (this.#isOneBucket(range)) {
      countSeverities(severities, rows, 0, rows.length, 0);
      this.#takeGroupCounts(this.#startOf(Math.floor(range.from / 1_000)), 0, 0);
    } else if (group.minutes !== undefined && this.#width >= MINUTE) {
      this.#addByMinutes(midnight, group.minutes, severities, rows);
    } else {
      this.#addByTimes(midnight, group.times, severities, rows);
    }
  }

  addEvent(event: ExaminedEvent): void {
    const time = Number(floorMicros(event.time(), 1_000_000n) / 1_000_000n);
    this.#include(time, time);
    this.#countersAt(time)[counterOf(event.severity() ?? 0)]! += 1;
  }

  isDone(): boolean {
    return false;
  }

  /** Undefined if nothing was added. */
  toHistogram(): Histogram | undefined {
    if (this.#buckets.size === 0) return undefined;
    const interval = this.#interval;
    const counts: BucketCount[] = [];
    for (const [start, counters] of this.#buckets) {
      for (const [counter, count] of counters.entries()) {
        const severity = counter === 0 ? undefined : 4 * counter;
        if (count > 0) counts.push({ bucket: Math.floor(start / interval), severity, count });
      }
    }
    const first = Math.floor(this.#first / interval);
    return toHistogram({ interval, first, last: Math.floor(this.#last / interval) }, counts);
  }

  /** The length of a bucket. */
  get #width(): number {
    return Math.min(this.#interval, DAY_SECONDS);
  }

  #startOf(time: number): number {
    return Math.floor(time / this.#width) * this.#width;
  }

  #isOneBucket({ from, before }: TimeRange): boolean {
    return this.#startOf(Math.floor(from / 1_000)) === this.#startOf(Math.floor((before - 1) / 1_000));
  }

  #addByMinutes(midnight: number, runs: MinuteRuns, severities: Codes, rows: RowIndexes): void {
    const bucketMinutes = this.#width / MINUTE;
    let first = Infinity;
    let last = -Infinity;
    forEachMinute(runs, rows, (minute, start, end) => {
      const bucket = Math.floor(minute / bucketMinutes);
      if (bucket < first) first = bucket;
      if (bucket > last) last = bucket;
      countSeverities(severities, rows, start, end, bucket);
    });
    this.#takeGroupCounts(midnight, first, last);
  }

  #addByTimes(midnight: number, times: Float64Array, severities: Codes, rows: RowIndexes): void {
    const { min, max } = extremesOf(times, rows);
    // From here on, the group's matches are in at most MAX_BUCKETS buckets.
    this.#include(midnight + Math.floor(min / 1e6), midnight + Math.floor(max / 1e6));
    const micros = this.#width * 1e6;
    const first = Math.floor(min / micros);
    countByTimes(times, severities, rows, micros, first);
    this.#takeGroupCounts(midnight + first * this.#width, 0, Math.floor(max / micros) - first);
  }

  /**
   * Moves the buckets from `first` to `last` out of {@link GROUP_COUNTS}. Both of those have a match.
   *
   * @param origin The start of the bucket 0.
   */
  #takeGroupCounts(origin: number, first: number, last: number): void {
    const width = this.#width;
    this.#include(origin + first * width, origin + last * width);
    for (let bucket = first; bucket <= last; bucket += 1) {
      let counters: number[] | undefined;
      for (let counter = 0; counter < COUNTERS; counter += 1) {
        const count = GROUP_COUNTS[bucket * COUNTERS + counter]!;
        if (count === 0) continue;
        counters ??= this.#countersAt(origin + bucket * width);
        counters[counter]! += count;
        GROUP_COUNTS[bucket * COUNTERS + counter] = 0;
      }
    }
  }

  /** Lengthens the interval until it suits matches at these times too. They may be rounded down to their buckets. */
  #include(first: number, last: number): void {
    if (first >= this.#first && last <= this.#last) return;
    this.#first = Math.min(this.#first, first);
    this.#last = Math.max(this.#last, last);
    const interval = intervalFor(this.#first, this.#last);
    if (interval <= this.#interval) return;
    this.#interval = interval;
    const shorter = this.#buckets;
    this.#buckets = new Map();
    for (const [start, counters] of shorter) {
      const merged = this.#countersAt(start);
      for (const [counter, count] of counters.entries()) merged[counter]! += count;
    }
  }

  #countersAt(time: number): number[] {
    return this.#buckets.getOrInsertComputed(this.#startOf(time), createCounters);
  }
}

function createCounters(): number[] {
  return Array.from({ length: COUNTERS }, () => 0);
}

/** @param severity 0 stands for none. */
function counterOf(severity: number): number {
  return (severity + 3) >> 2;
}

// These use plain loops, because they visit every match.

function countSeverities(
  severities: Codes,
  rows: RowIndexes,
  start: number,
  end: number,
  bucket: number,
): void {
  const firstCounter = bucket * COUNTERS;
  for (let at = start; at < end; at += 1)
    GROUP_COUNTS[firstCounter + counterOf(severities[rows[at]!]!)]! += 1;
}

function extremesOf(times: Float64Array, rows: RowIndexes): Readonly<Record<"min" | "max", number>> {
  const { length } = rows;
  let min = Infinity;
  let max = -Infinity;
  for (let at = 0; at < length; at += 1) {
    const time = times[rows[at]!]!;
    if (time < min) min = time;
    if (time > max) max = time;
  }
  return { min, max };
}

/** @param first The bucket of the day that is counted as the bucket 0. */
function countByTimes(
  times: Float64Array,
  severities: Codes,
  rows: RowIndexes,
  bucketMicros: number,
  first: number,
): void {
  const { length } = rows;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    const bucket = (Math.floor(times[row]! / bucketMicros) - first) | 0;
    GROUP_COUNTS[bucket * COUNTERS + counterOf(severities[row]!)]! += 1;
  }
}

import { intersect, merge, overlaps, type TimeRange } from "../../time-range.ts";
import { millisIn, type RowGroup } from "../group.ts";
import { type ListedGroup } from "../listing.ts";
import { allRows, filterRows, type RowIndexes } from "../row-indexes.ts";
import { dayNumberOf, type Days } from "./days.ts";

// Decides which events of some days a query must scan, because the columns cannot answer for them. A row group knows
// its events only by their times. So all events at such a time are scanned and are left out of the columns, and each event
// counts once. For example, with the needed events marked:
//
//   the events' times, in ms   10  11  12  12  13  14  15  …  90  91  92  93
//   needed                             x                      x   x       x
//   scanned                           [12, 13)               [90, 94)
//
// The columns answer for 10, 11 and 13 to 89. The scan also reads the second event at 12, and the one at 92: looking up a
// single time costs more than reading on, so where many events are needed, their whole range is scanned.

/** Scanning a whole range is cheaper than looking up single times, unless the range has over this many events for each event that we need. */
const MAX_EVENTS_PER_NEEDED = 2;
/** Once this many ranges are kept, further times are not kept singly, which limits memory. */
const MAX_RANGES = 32_768;
/** Fewer times than this are looked up singly, because a dense range among them would not be worth a scan of its own. */
const MIN_BISECTED_TIMES = 128;
/** One scan looks up this many single times. */
const TIMES_PER_SCAN = 256;

/** The times at which the events of some days are scanned. Add all of them before you ask anything. */
export class ScannedTimes {
  readonly #days: Days;
  /** In any order, and they may overlap. A single time is a range of one millisecond. */
  readonly #added: TimeRange[] = [];
  #neededEvents = 0;
  #merged: readonly TimeRange[] | undefined;

  /** Starts with the times and ranges that were listed with the days. */
  constructor(days: Days) {
    this.#days = days;
    for (const times of Map.groupBy(days.times, dayNumberOf).values()) this.#addTimes(times, days.groups);
    // Nobody knows how many events such a range has.
    for (const range of days.staleRanges) this.addRange(range, 1);
  }

  /** About how many events are needed. It is 0 only if nothing is scanned. */
  get neededEvents(): number {
    return this.#neededEvents;
  }

  /** Adds the times of one or more rows of a group. */
  addRows(group: RowGroup, rows: RowIndexes): void {
    this.#addTimes(Array.from(rows, millisIn(group)), this.#days.groups);
  }

  /** Adds a whole range, in which about `neededEvents` events are needed. */
  addRange({ from, before }: TimeRange, neededEvents: number): void {
    this.#added.push({ from, before });
    this.#neededEvents += neededEvents;
  }

  /**
   * Adds times as one range if they are dense in it, and otherwise singly. A few late events can widen the range of many
   * dense times to hours, so many times are first bisected.
   *
   * @param candidates The groups that may have events among these times.
   */
  #addTimes(times: readonly number[], candidates: readonly ListedGroup[]): void {
    const from = times.reduce((a, b) => Math.min(a, b));
    const before = times.reduce((a, b) => Math.max(a, b)) + 1;
    const range = { from, before };
    const groups = candidates.filter((group) => overlaps(group, range));
    const isDense = estimateEventsIn(range, groups) <= MAX_EVENTS_PER_NEEDED * times.length;
    if (isDense || isSingleTime(range) || this.#added.length > MAX_RANGES) {
      this.addRange(range, times.length);
    } else if (times.length < MIN_BISECTED_TIMES) {
      for (const time of times) this.addRange({ from: time, before: time + 1 }, 1);
    } else {
      const middle = (from + before) / 2;
      const halves = Map.groupBy(times, (time) => time < middle);
      for (const half of halves.values()) this.#addTimes(half, groups);
    }
  }

  /** The scanned ranges: disjoint, and oldest first. If most events are needed, the days are scanned whole. */
  get #ranges(): readonly TimeRange[] {
    if (this.#merged !== undefined) return this.#merged;
    const { from, before, groups } = this.#days;
    const allEvents = groups.reduce((sum, group) => sum + group.events, 0);
    const areMostNeeded = allEvents < MAX_EVENTS_PER_NEEDED * this.#neededEvents;
    this.#merged = areMostNeeded ? [{ from, before }] : merge(this.#added);
    return this.#merged;
  }

  /** The scanned range that contains a time, or else the next one. */
  #rangeAtOrAfter(time: number): TimeRange | undefined {
    const ranges = this.#ranges;
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (ranges[middle]!.before > time) high = middle;
      else low = middle + 1;
    }
    return ranges[low];
  }

  #includes(time: number): boolean {
    const scanned = this.#rangeAtOrAfter(time);
    return scanned !== undefined && scanned.from <= time;
  }

  /** Whether all of a range is scanned. */
  covers({ from, before }: TimeRange): boolean {
    const scanned = this.#rangeAtOrAfter(from);
    return scanned !== undefined && scanned.from <= from && scanned.before >= before;
  }

  /** Whether some of a range is scanned. */
  touches(range: TimeRange): boolean {
    const scanned = this.#rangeAtOrAfter(range.from);
    return scanned !== undefined && overlaps(scanned, range);
  }

  /**
   * The rows of a group that the columns must answer for.
   *
   * @param range The range of the group's times. If the scanned times touch it, the group's times must be loaded.
   */
  unscannedRows(group: RowGroup, range: TimeRange): RowIndexes {
    const rows = allRows(group.events);
    if (!this.touches(range)) return rows;
    const millisOf = millisIn(group);
    return filterRows(rows, (row) => !this.#includes(millisOf(row)));
  }

  /** The ranges of each scan, newest first. Together they have each of the scanned times once. */
  get scans(): readonly (readonly TimeRange[])[] {
    return splitIntoScans(this.#ranges.toReversed());
  }
}

function isSingleTime({ from, before }: TimeRange): boolean {
  return before - from === 1;
}

/** About how many events some groups have in a range that overlaps them all, if each group's events are spread evenly. */
function estimateEventsIn(range: TimeRange, groups: readonly ListedGroup[]): number {
  let events = 0;
  for (const group of groups) {
    const overlap = intersect(range, group);
    events += (group.events * (overlap.before - overlap.from)) / (group.before - group.from);
  }
  return events;
}

/** Consecutive single times share a scan, and each longer range has its own. */
function splitIntoScans(ranges: readonly TimeRange[]): readonly (readonly TimeRange[])[] {
  const scans: TimeRange[][] = [];
  for (const range of ranges) {
    const last = scans.at(-1);
    const hasRoom = last !== undefined && isSingleTime(last[0]!) && last.length < TIMES_PER_SCAN;
    if (hasRoom && isSingleTime(range)) last.push(range);
    else scans.push([range]);
  }
  return scans;
}

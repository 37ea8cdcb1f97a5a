import { conjunctsOf, joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";

import { withCandidateTimes } from "../../planner/candidate-times.ts";
import { merge, overlaps, spanOf, type TimeRange } from "../../planner/time-range.ts";
import { millisIn, type RowGroup } from "../filter.ts";
import { allRows, filterRows, type RowIndexes } from "../row-indexes.ts";
import { dayNumberOf, type Days, type ListedGroup } from "./list.ts";

/** One range is scanned instead of single times, if it has at most this many events for each that is needed. */
const MAX_EVENTS_PER_NEEDED = 2;
/** Beyond this many single times, ranges are scanned in any case, which limits memory. */
const MAX_TIMES = 32_768;
/** Fewer times are not worth a scan of their own. */
const MIN_BISECTED = 128;
/** The number of single times in one scan. */
const TIMES_PER_SCAN = 256;

/**
 * The times of some days at which events must be scanned, because the columns cannot answer for one of them. All events
 * at these times are scanned, and are left out of the columns, so each counts once in whichever group it is.
 */
export class ScannedTimes {
  readonly #days: Days;
  readonly #added: TimeRange[] = [];
  #needed = 0;
  #merged: readonly TimeRange[] | undefined;

  /** Starts with the times of the ungrouped events. */
  constructor(days: Days) {
    this.#days = days;
    for (const times of Map.groupBy(days.ungrouped, dayNumberOf).values()) this.#addTimes(times);
  }

  /** Adds the times of one or more rows of a group. */
  addRows(group: RowGroup, rows: RowIndexes): void {
    this.#addTimes(Array.from(rows, millisIn(group)));
  }

  /** Adds a range that has about `events` that are needed. Nothing may be added once the times have been used. */
  addRange({ from, before }: TimeRange, events: number): void {
    this.#added.push({ from, before });
    this.#needed += events;
  }

  /** Bisects the times' range until they are dense in a part, because a few late events can widen it to hours. */
  #addTimes(times: readonly number[], among: readonly ListedGroup[] = this.#days.groups): void {
    const from = times.reduce((a, b) => Math.min(a, b));
    const before = times.reduce((a, b) => Math.max(a, b)) + 1;
    const groups = among.filter((group) => overlaps(group, { from, before }));
    let grouped = 0;
    for (const group of groups) {
      const overlap = Math.min(before, group.before) - Math.max(from, group.from);
      grouped += (group.events * overlap) / (group.before - group.from);
    }
    const isDense = grouped <= MAX_EVENTS_PER_NEEDED * times.length;
    if (isDense || before - from === 1 || this.#added.length > MAX_TIMES)
      this.addRange({ from, before }, times.length);
    else if (times.length < MIN_BISECTED)
      for (const time of times) this.addRange({ from: time, before: time + 1 }, 1);
    else
      for (const half of Map.groupBy(times, (time) => 2 * time < from + before).values())
        this.#addTimes(half, groups);
  }

  /** Disjoint, and oldest first. */
  get #ranges(): readonly TimeRange[] {
    if (this.#merged !== undefined) return this.#merged;
    const { from, before, groups, ungrouped } = this.#days;
    const events = groups.reduce((sum, group) => sum + group.events, ungrouped.length);
    const areMost = this.#needed * MAX_EVENTS_PER_NEEDED > events;
    return (this.#merged = areMost ? [{ from, before }] : merge(this.#added));
  }

  /** The first range that ends after a time. */
  #rangeAfter(time: number): TimeRange | undefined {
    const ranges = this.#ranges;
    let [low, high] = [0, ranges.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (ranges[middle]!.before > time) high = middle;
      else low = middle + 1;
    }
    return ranges[low];
  }

  /** Whether all of a range is scanned. */
  covers({ from, before }: TimeRange): boolean {
    const range = this.#rangeAfter(from);
    return range !== undefined && range.from <= from && range.before >= before;
  }

  /** Whether some of a range is scanned. */
  touches(span: TimeRange): boolean {
    const range = this.#rangeAfter(span.from);
    return range !== undefined && overlaps(range, span);
  }

  /** The rows of a group that are not scanned. `span` is the range of its times. */
  otherRows(group: RowGroup, span: TimeRange): RowIndexes {
    const all = allRows(group.events);
    if (!this.touches(span)) return all;
    const millisOf = millisIn(group);
    return filterRows(all, (row) => (this.#rangeAfter(millisOf(row))?.from ?? Infinity) > millisOf(row));
  }

  /** Narrows a filter to these times, as filters whose matches are disjoint, newest first. */
  *narrow(filter: Filter | undefined): Generator<Filter | undefined> {
    const ranges = this.#ranges.toReversed();
    const isSingle = (at: number): boolean =>
      at < ranges.length && ranges[at]!.before - ranges[at]!.from === 1;
    for (let start = 0, end = 1; start < ranges.length; start = end++) {
      while (isSingle(start) && isSingle(end) && end - start < TIMES_PER_SCAN) end += 1;
      const some = ranges.slice(start, end);
      const narrowed = withinRange(filter, spanOf(some));
      // A search reads only the candidate times of the first condition that has any.
      const times = { ranges: some, events: some.length, rest: undefined };
      yield some.length === 1 ? narrowed : withCandidateTimes(narrowed!, conjunctsOf(narrowed!)[0]!, times);
    }
  }
}

/** A filter that starts with conditions for the ends of a range. */
export function withinRange(filter: Filter | undefined, { from, before }: TimeRange): Filter | undefined {
  const bound = (op: ">=" | "<", millis: number): Filter[] =>
    Number.isFinite(millis) ? [timeIs(op, BigInt(millis) * 1_000n)] : [];
  return joinFilters("and", [...bound(">=", from), ...bound("<", before), ...(filter ? [filter] : [])]);
}

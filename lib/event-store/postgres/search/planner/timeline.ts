import { between, type TimeRange } from "../../../time-range.ts";

/**
 * A period's cumulative distribution: the estimated number of rows before each time (milliseconds since 1970). Both
 * values are non-decreasing, and rows are evenly spread between points.
 */
export type Timeline = readonly { readonly time: number; readonly rows: number }[];

/** What is known about the event times in a period. */
export interface PeriodSample extends TimeRange {
  readonly rows: number;
  /** The number of rows added since ANALYZE. */
  readonly added: number;
  /** ANALYZE's equal-frequency histogram bounds, oldest first; empty if it never ran. */
  readonly times: readonly number[];
  /** ANALYZE's most common times, which `times` excludes, and the fraction of rows at each. */
  readonly peaks: readonly { readonly time: number; readonly share: number }[];
  /** The time of the newest events and the milliseconds between two of them; undefined if the period has few events. */
  readonly head: { readonly time: number; readonly pace: number } | undefined;
}

/**
 * Assumes that rows added since ANALYZE are later than the rest, and arrived at the pace of the newest events as far as
 * time allows.
 */
export function timelineOf(sample: PeriodSample): Timeline {
  const { from, before, rows, added, head } = sample;
  const known = spread(sample, rows - added);
  const last = known.at(-1) ?? { time: from, rows: 0 };
  const end = head?.time ?? before;
  if (known.length > 0 && (added === 0 || end <= last.time)) return spread(sample, rows);
  const start = head === undefined ? last.time : Math.max(last.time, end - (rows - last.rows) * head.pace);
  return [...known, { time: start, rows: last.rows }, { time: end, rows }];
}

/** Distributes `rows` as ANALYZE found them; empty if it never ran. */
function spread({ times, peaks }: PeriodSample, rows: number): Timeline {
  const inPeaks = (moment: number): number =>
    rows * peaks.reduce((sum, { time, share }) => sum + (time < moment ? share : 0), 0);
  const others = Math.max(0, rows - inPeaks(Infinity));
  const even = times.map((time, index) => ({ time, rows: (others * index) / (times.length - 1) }));
  const moments = new Set([...times, ...peaks.map(({ time }) => time)].flatMap((time) => [time, time + 1]));
  return [...moments]
    .toSorted((a, b) => a - b)
    .map((time) => ({ time, rows: inPeaks(time) + (even.length > 0 ? rowsBefore(even, time) : 0) }));
}

/** The estimated number of events before a time. */
export function rowsBefore(timeline: Timeline, moment: number): number {
  return interpolate(timeline, "time", moment, "rows");
}

/** The time before which there are about `rows` events. */
export function momentOf(timeline: Timeline, rows: number): number {
  return interpolate(timeline, "rows", rows, "time");
}

type Axis = keyof Timeline[number];

function interpolate(timeline: Timeline, given: Axis, value: number, wanted: Axis): number {
  let next = 0;
  for (let end = timeline.length; next < end;) {
    const middle = (next + end) >> 1;
    if (timeline[middle]![given] < value) next = middle + 1;
    else end = middle;
  }
  if (next === 0) return timeline[0]![wanted];
  const a = timeline[next - 1]!;
  const b = timeline[next];
  if (b === undefined) return a[wanted];
  return a[wanted] + ((b[wanted] - a[wanted]) * (value - a[given])) / (b[given] - a[given]);
}

/** The estimated number of events in a range. */
export function rowsIn(timeline: Timeline, { from, before }: TimeRange): number {
  return Math.max(0, rowsBefore(timeline, before) - rowsBefore(timeline, from));
}

/** The direction and end of a scan through time. */
export interface ScanDirection<M> {
  /** In scan order. */
  readonly periods: readonly M[];
  /** The time at which the scan ends. */
  readonly stop: number;
  readonly isNewestFirst: boolean;
}

/** The time that a scan from `at` reaches after `count` weighted events; `stop` if there are fewer. */
export function advanceBy<M extends { readonly timeline: Timeline }>(
  { periods, stop, isNewestFirst }: ScanDirection<M>,
  at: number,
  count: number,
  weightOf: (period: M) => number,
): number {
  let left = count;
  for (const period of periods) {
    const { timeline } = period;
    const rows = left / weightOf(period);
    left -= rowsIn(timeline, between(at, stop)) * weightOf(period);
    if (left >= 0) continue;
    const moment = momentOf(timeline, rowsBefore(timeline, at) + (isNewestFirst ? -rows : rows));
    return isNewestFirst
      ? Math.max(stop, Math.min(Math.floor(moment), at - 1))
      : Math.min(stop, Math.max(Math.ceil(moment), at) + 1);
  }
  return stop;
}

import { between, type TimeRange } from "./time-range.ts";

/** About how many events of a month there are before some moments (milliseconds since 1970), both never falling. Between two they are evenly spread. */
export type Timeline = readonly { readonly time: number; readonly rows: number }[];

/** What is known of when the events of a month happened. */
export interface MonthSample extends TimeRange {
  readonly rows: number;
  /** How many of them came after ANALYZE. */
  readonly added: number;
  /** Moments that part those before into stretches of equally many, oldest first; none where it never came. */
  readonly times: readonly number[];
  /** Moments that many of those before have, which `times` leave out, and the share that has each, of 0 to 1. */
  readonly peaks: readonly { readonly time: number; readonly share: number }[];
  /** When the newest happened, and how many milliseconds lie between two of them; undefined where there are few. */
  readonly head: { readonly time: number; readonly pace: number } | undefined;
}

/** What came after ANALYZE is taken to be later than the rest, and to have come at the pace of the newest, as far as there was time for that. */
export function timelineOf(sample: MonthSample): Timeline {
  const { from, before, rows, added, head } = sample;
  const known = spread(sample, rows - added);
  const last = known.at(-1) ?? { time: from, rows: 0 };
  const end = head?.time ?? before;
  if (known.length > 0 && (added === 0 || end <= last.time)) return spread(sample, rows);
  const start = head === undefined ? last.time : Math.max(last.time, end - (rows - last.rows) * head.pace);
  return [...known, { time: start, rows: last.rows }, { time: end, rows }];
}

/** So many events, spread as ANALYZE has found them; empty where it never came. */
function spread({ times, peaks }: MonthSample, rows: number): Timeline {
  const inPeaks = (moment: number): number =>
    rows * peaks.reduce((sum, { time, share }) => sum + (time < moment ? share : 0), 0);
  const others = Math.max(0, rows - inPeaks(Infinity));
  const even = times.map((time, index) => ({ time, rows: (others * index) / (times.length - 1) }));
  const moments = new Set([...times, ...peaks.map(({ time }) => time)].flatMap((time) => [time, time + 1]));
  return [...moments]
    .toSorted((a, b) => a - b)
    .map((time) => ({ time, rows: inPeaks(time) + (even.length > 0 ? rowsBefore(even, time) : 0) }));
}

/** About how many events there are before a moment. */
export function rowsBefore(timeline: Timeline, moment: number): number {
  return interpolate(timeline, "time", moment, "rows");
}

/** The moment before which there are about so many events. */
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

/** About how many events there are in a stretch of time. */
export function rowsIn(timeline: Timeline, { from, before }: TimeRange): number {
  return Math.max(0, rowsBefore(timeline, before) - rowsBefore(timeline, from));
}

/** A way through the time. */
export interface ScanDirection<M> {
  /** In the order in which it comes to them. */
  readonly months: readonly M[];
  /** Where it ends. */
  readonly stop: number;
  readonly isNewestFirst: boolean;
}

/** The moment beyond `at` until which there are so many events, each counted by a weight; `stop` where there are fewer. */
export function advanceBy<M extends { readonly timeline: Timeline }>(
  { months, stop, isNewestFirst }: ScanDirection<M>,
  at: number,
  count: number,
  weightOf: (month: M) => number,
): number {
  let left = count;
  for (const month of months) {
    const { timeline } = month;
    const rows = left / weightOf(month);
    left -= rowsIn(timeline, between(at, stop)) * weightOf(month);
    if (left >= 0) continue;
    const moment = momentOf(timeline, rowsBefore(timeline, at) + (isNewestFirst ? -rows : rows));
    return isNewestFirst
      ? Math.max(stop, Math.min(Math.floor(moment), at - 1))
      : Math.min(stop, Math.max(Math.ceil(moment), at) + 1);
  }
  return stop;
}

import {
  decimalOf,
  NO_VALUE,
  PERIOD_MS,
  TIME_UNITS,
  type TimeUnit,
  titleOf,
  type ValueName,
} from "#frontend/search/stats.ts";
import { type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { plural } from "../lib/format.ts";
import { type ChartData } from "../ui/chart.tsx";

/** The number of tokens from --chart-type-0 on. */
export const MAX_SERIES = 6;

/** A value that a chart can draw. */
export type Value = ValueName | "count";

/** The values over time of the groups that differ only in their period. */
export interface RankedSeries {
  /** The groups' other keys, as JSON in one line. */
  readonly id: string;
  readonly label: string;
  /** By the start of the period. A period without a value is absent. */
  readonly points: ReadonlyMap<number, number>;
}

/** One value of a result over time. */
export interface Timeline extends Pick<ChartData, "times" | "intervalMs" | "isLines"> {
  readonly timeZone: string;
  /** The highest first: by their totals if the value {@link isAdditive}, and otherwise by their peaks. */
  readonly series: readonly RankedSeries[];
}

/** Whether the values of several periods add up to the value of those periods together. */
export function isAdditive(value: Value): boolean {
  return value === "count" || value === "sum";
}

/** Splits a result that is grouped by `unit` into a series for each of its other keys. */
export function timelineOf(
  { groups, timeZone }: Stats,
  query: StatsQuery,
  unit: TimeUnit,
  value: Value,
): Timeline {
  const { by = [] } = query;
  const intervalMs = PERIOD_MS[unit];
  const timeOf = ({ key }: StatsGroup): number => Date.parse(key[by.indexOf(unit)]!);
  const starts = [...new Set(groups.map(timeOf))].toSorted((a, b) => a - b);
  // An empty period follows each run of periods, so that no line is drawn across a time without events.
  const times = starts.flatMap((time, index, all) =>
    (all[index + 1] ?? time) - time > 1.5 * intervalMs ? [time, time + intervalMs] : [time],
  );
  const otherKeys = ({ key }: StatsGroup) =>
    key.filter((_, level) => !TIME_UNITS.some((each) => each === by[level]));
  const byKeys = Map.groupBy(groups, (group) => JSON.stringify(otherKeys(group)));
  const series = Array.from(byKeys, ([id, members]) => {
    const names = otherKeys(members[0]!).map((key) => (key === "" ? "(empty)" : (key ?? NO_VALUE)));
    const all = members.map((group) => [timeOf(group), Number(decimalOf(value, group, query))] as const);
    const points = new Map(all.filter(([, number]) => Number.isFinite(number)));
    return { id, label: names.join(" · ") || titleOf(value), points, height: heightOf(points, value) };
  });
  return {
    times,
    intervalMs,
    // Series are often in different units, such as currencies, so only counts are stacked.
    // With a path through an array, an event can be in several series, so a stack of counts would be too high.
    isLines: value !== "count" || by.some((field) => field.includes("[*]")),
    // Date.parse reads a date or a month in UTC, so a chart in UTC labels it as the result does.
    timeZone: intervalMs >= PERIOD_MS.day ? "UTC" : timeZone!,
    series: series.toSorted((a, b) => b.height - a.height),
  };
}

function heightOf(points: RankedSeries["points"], value: Value): number {
  if (points.size === 0) return -Number.MAX_VALUE;
  return [...points.values()].reduce((a, b) => (isAdditive(value) ? a + b : Math.max(a, b)));
}

/** The chart of some of a timeline's series. A stack also has the sum of the others, so that its height is the total. */
export function chartDataOf({ series: all, ...axis }: Timeline, drawn: readonly RankedSeries[]): ChartData {
  const series = drawn.map(({ label, points }, index) => ({
    label,
    color: `--chart-type-${index}`,
    values: axis.times.map((time) => points.get(time) ?? null),
  }));
  const others = all.filter((each) => !drawn.includes(each));
  if (axis.isLines || others.length === 0) return { ...axis, series };
  const sums = new Map<number, number>();
  for (const { points } of others)
    for (const [time, count] of points) sums.set(time, (sums.get(time) ?? 0) + count);
  const rest = {
    label: plural(others.length, "other"),
    color: "--chart-type-other",
    values: axis.times.map((time) => sums.get(time) ?? null),
  };
  return { ...axis, series: [...series, rest] };
}

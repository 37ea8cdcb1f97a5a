import { useMemo } from "react";

import {
  NO_VALUE,
  PERIOD_MS,
  TIME_UNITS,
  type TimeUnit,
  titleOf,
  type ValueName,
  valueNamesOf,
} from "#frontend/search/stats.ts";
import { type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { Chart, type ChartData, Legend } from "../ui/chart.tsx";
import { Segmented } from "../ui/forms/fields.tsx";

/** The number of tokens from --chart-type-0 on. */
const MAX_SERIES = 6;

type Value = ValueName | "count";

/** The value that a result is mainly about: the value that orders it, or else the first. */
export function leadingValueOf(query: StatsQuery): Value {
  const values: Value[] = [...valueNamesOf(query), "count"];
  return values.find((each) => each === query.orderBy?.split(" ")[0]) ?? values[0]!;
}

/** One value of a result over time, with a series for each of its other keys. Shows nothing unless it is grouped by time. */
export function StatsChart({ stats, query }: { readonly stats: Stats; readonly query: StatsQuery }) {
  const values: Value[] = [...valueNamesOf(query), "count"];
  const chosen = useParams().get("chart");
  const value = values.find((each) => each === chosen) ?? leadingValueOf(query);
  const unit = TIME_UNITS.find((each) => query.by?.includes(each));
  const chart = useMemo(() => unit && toChart(stats, query.by!, unit, value), [stats, query.by, unit, value]);
  if (chart === undefined || stats.count === 0) return null;
  const { data, timeZone, seriesCount } = chart;
  return (
    <div className="stats-chart">
      {values.length > 1 && (
        <Segmented
          label="Value in the chart"
          options={values.map((each) => ({ value: each, label: titleOf(each) }))}
          value={value}
          onChange={(each) => setParams({ chart: each }, { replace: true })}
        />
      )}
      <Chart key={value} label={`${titleOf(value)} by ${unit}`} data={data} timeZone={timeZone} />
      <Legend series={data.series} />
      {seriesCount > MAX_SERIES && (
        <small className="muted">
          The chart shows the {MAX_SERIES} of {seriesCount} series that have the most events.
        </small>
      )}
    </div>
  );
}

function toChart(
  { groups, timeZone }: Stats,
  by: readonly string[],
  unit: TimeUnit,
  value: Value,
): { readonly data: ChartData; readonly timeZone: string; readonly seriesCount: number } {
  const intervalMs = PERIOD_MS[unit];
  // Date.parse reads a date or a month in UTC, so a chart in UTC labels it as the result does.
  const chartZone = intervalMs >= PERIOD_MS.day ? "UTC" : timeZone!;
  const timeOf = ({ key }: StatsGroup): number => Date.parse(key[by.indexOf(unit)]!);
  const starts = [...new Set(groups.map(timeOf))].toSorted((a, b) => a - b);
  // An empty period follows each run of periods, so that no line is drawn across a time without events.
  const times = starts.flatMap((time, index, all) =>
    (all[index + 1] ?? time) - time > 1.5 * intervalMs ? [time, time + intervalMs] : [time],
  );
  const otherKeys = ({ key }: StatsGroup) =>
    key.filter((_, level) => !TIME_UNITS.some((each) => each === by[level]));
  const countOf = (members: readonly StatsGroup[]): number =>
    members.reduce((sum, { count }) => sum + count, 0);
  const all = [...Map.groupBy(groups, (group) => JSON.stringify(otherKeys(group))).values()];
  const series = all
    .toSorted((a, b) => countOf(b) - countOf(a))
    .slice(0, MAX_SERIES)
    .map((members, index) => {
      const byTime = new Map(members.map((group) => [timeOf(group), Number(group[value])]));
      const names = otherKeys(members[0]!).map((key) => (key === "" ? "(empty)" : (key ?? NO_VALUE)));
      return {
        label: names.join(" · ") || titleOf(value),
        color: `--chart-type-${index}`,
        values: times.map((time) => (Number.isFinite(byTime.get(time)) ? byTime.get(time)! : null)),
      };
    });
  // Series are often in different units, such as currencies, so only counts are stacked.
  // With a path through an array, an event can be in several series, so a stack of counts would be too high.
  const isLines = value !== "count" || by.some((field) => field.includes("[*]"));
  const data = { times, intervalMs, series, isLines };
  return { data, timeZone: chartZone, seriesCount: all.length };
}

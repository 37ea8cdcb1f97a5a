import { useMemo, useState } from "react";

import { MEASURE_TITLES, measuresOf, NO_VALUE, TIME_UNITS, type TimeUnit } from "#frontend/search/stats.ts";
import { type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { Chart, type ChartData, Legend } from "../ui/chart.tsx";
import { Segmented } from "../ui/forms/fields.tsx";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const INTERVAL_MS: Readonly<Record<TimeUnit, number>> = {
  minute: MINUTE_MS,
  "5m": 5 * MINUTE_MS,
  "10m": 10 * MINUTE_MS,
  "15m": 15 * MINUTE_MS,
  "30m": 30 * MINUTE_MS,
  hour: 60 * MINUTE_MS,
  day: DAY_MS,
  week: 7 * DAY_MS,
  month: 30 * DAY_MS,
};
/** The number of tokens from --chart-type-0 on. */
const MAX_SERIES = 6;
const TITLES = { count: "Events", ...MEASURE_TITLES };

type Value = keyof typeof TITLES;

/** One value of a result over time, with a series for each of its other keys. Shows nothing unless it is grouped by time. */
export function StatsChart({ stats, query }: { readonly stats: Stats; readonly query: StatsQuery }) {
  const values: Value[] = [...measuresOf(query), "count"];
  const [value, setValue] = useState(values[0]!);
  const unit = TIME_UNITS.find((each) => query.by?.includes(each));
  const chart = useMemo(() => unit && toChart(stats, query.by!, unit, value), [stats, query.by, unit, value]);
  if (chart === undefined || stats.count === 0) return null;
  const { data, seriesCount } = chart;
  return (
    <div className="stats-chart">
      {values.length > 1 && (
        <Segmented
          label="Value in the chart"
          options={values.map((each) => ({ value: each, label: TITLES[each] }))}
          value={value}
          onChange={setValue}
        />
      )}
      <Chart key={value} label={`${TITLES[value]} by ${unit}`} data={data} />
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
): { readonly data: ChartData; readonly seriesCount: number } {
  const intervalMs = INTERVAL_MS[unit];
  const timeOf = ({ key }: StatsGroup): number => {
    const period = key[by.indexOf(unit)]!;
    if (INTERVAL_MS[unit] < DAY_MS) return Date.parse(period);
    // Without an offset, a time is read in the browser's zone, which is the only other zone that the console offers.
    return Date.parse(`${period}${unit === "month" ? "-01" : ""}T00:00${timeZone === "UTC" ? "Z" : ""}`);
  };
  // An empty period follows each run of periods, so that no line is drawn across a time without events.
  const times = [...new Set(groups.map(timeOf))].flatMap((time, index, all) =>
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
        label: names.join(" · ") || TITLES[value],
        color: `--chart-type-${index}`,
        values: times.map((time) => (Number.isFinite(byTime.get(time)) ? byTime.get(time)! : null)),
      };
    });
  // Series are often in different units, such as currencies, so only counts are stacked.
  return { data: { times, intervalMs, series, isLines: value !== "count" }, seriesCount: all.length };
}

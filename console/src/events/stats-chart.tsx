import { useMemo, useState } from "react";

import { TIME_UNITS, titleOf, valueNamesOf } from "#frontend/search/stats.ts";
import { type Stats, type StatsQuery } from "#sdk/index.ts";
import { formatCount } from "../lib/format.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Chart, Legend } from "../ui/chart.tsx";
import { Checkbox, Segmented, TextField } from "../ui/forms/fields.tsx";
import {
  chartDataOf,
  isAdditive,
  MAX_SERIES,
  type RankedSeries,
  timelineOf,
  type Value,
} from "./stats-series.ts";

/** The list of series to choose from is this long at most. Its search finds the others. */
const MAX_LISTED = 30;

/** The value that a result is mainly about: the value that orders it, or else the first. */
export function leadingValueOf(query: StatsQuery): Value {
  const values: Value[] = [...valueNamesOf(query), "count"];
  return values.find((each) => each === query.orderBy?.split(" ")[0]) ?? values[0]!;
}

/** One value of a result over time, with a series for each of its other keys. Shows nothing unless it is grouped by time. */
export function StatsChart({ stats, query }: { readonly stats: Stats; readonly query: StatsQuery }) {
  const values: Value[] = [...valueNamesOf(query), "count"];
  const params = useParams();
  const value = values.find((each) => each === params.get("chart")) ?? leadingValueOf(query);
  const unit = TIME_UNITS.find((each) => query.by?.includes(each));
  const timeline = useMemo(() => unit && timelineOf(stats, query, unit, value), [stats, query, unit, value]);
  if (timeline === undefined || stats.count === 0) return null;
  const { series, timeZone } = timeline;
  const chosenIds = params.get("series")?.split("\n") ?? [];
  const chosen = series.filter(({ id }) => chosenIds.includes(id));
  const drawn = (chosen.length > 0 ? chosen : series).slice(0, MAX_SERIES);
  const data = chartDataOf(timeline, drawn);
  const reason =
    chosen.length > 0
      ? "were chosen"
      : `have the highest ${isAdditive(value) ? "totals" : "peaks"} of "${titleOf(value)}"`;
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
      {drawn.length < series.length && (
        <small className="muted">
          The chart shows the {drawn.length} of {formatCount(series.length)} series that {reason}.
        </small>
      )}
      {stats.groups.length < stats.groupCount && (
        <small className="muted">The chart has only the groups within the limit.</small>
      )}
      {series.length > 1 && <SeriesPicker series={series} drawn={drawn} isChosen={chosen.length > 0} />}
    </div>
  );
}

interface SeriesPickerProps {
  readonly series: readonly RankedSeries[];
  readonly drawn: readonly RankedSeries[];
  /** Whether the user has chosen the series that are drawn. */
  readonly isChosen: boolean;
}

/** Chooses the series to draw, and keeps the choice in the URL. If the chart is full, a new one replaces the lowest. */
function SeriesPicker({ series, drawn, isChosen }: SeriesPickerProps) {
  const [text, setText] = useState("");
  const choose = (next: readonly RankedSeries[]): void =>
    setParams({ series: next.map(({ id }) => id).join("\n") }, { replace: true });
  const toggle = (one: RankedSeries, isTicked: boolean): void =>
    choose(isTicked ? [...drawn.slice(0, MAX_SERIES - 1), one] : drawn.filter((each) => each !== one));
  const found = series.filter(({ label }) => label.toLowerCase().includes(text.trim().toLowerCase()));
  const listed = found.filter((each, index) => index < MAX_LISTED || drawn.includes(each));
  return (
    <div className="stats-series">
      <details>
        <summary>Choose series</summary>
        <div className="stack">
          {series.length > MAX_LISTED && (
            <TextField
              label="Find a series"
              hint={`${formatCount(listed.length)} of ${formatCount(series.length)} are listed.`}
              value={text}
              onChange={setText}
              // Enter would submit the dialog, and calculate the result again.
              onKeyDown={(event) => event.key === "Enter" && event.preventDefault()}
            />
          )}
          <div className="stats-series-list" role="group" aria-label="Series">
            {listed.map((each) => (
              <Checkbox
                key={each.id}
                label={<bdi>{each.label}</bdi>}
                checked={drawn.includes(each)}
                onChange={(isTicked) => toggle(each, isTicked)}
              />
            ))}
          </div>
          {series.length > MAX_SERIES && (
            <small className="muted">
              The chart holds {MAX_SERIES} series, so another replaces the lowest.
            </small>
          )}
        </div>
      </details>
      {isChosen && (
        <Button size="small" onClick={() => choose([])}>
          Show the highest
        </Button>
      )}
    </div>
  );
}

import { durationMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { type UseQueryResult } from "@tanstack/react-query";

import { HOUR_MS } from "#core/time-units.ts";
import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { type Event, type Facet, type Histogram, SearchService, Severity, Summary } from "#sdk/index.ts";
import { toIso } from "../admin/values.tsx";
import { transport } from "../api/client.ts";
import { usePacedQuery } from "../api/paced-query.ts";
import { formatDuration, toMs } from "../lib/format.ts";
import type { ChartData } from "../ui/chart.tsx";
import { severityChartData } from "../ui/severity.tsx";
import { type Counts } from "./flow/graph.ts";

/** The time ranges of the overview. */
export const RANGES = [
  { value: "1h", label: "1 hour", hours: 1 },
  { value: "24h", label: "24 hours", hours: 24 },
  { value: "7d", label: "7 days", hours: 7 * 24 },
  { value: "30d", label: "30 days", hours: 30 * 24 },
] as const;

/** The filter for the events that count as errors. */
export const ERRORS = "severity >= ERROR";

/** The events of a time range, summarized. */
export interface Traffic {
  /** The range that was counted, as parameters of the Events page. */
  readonly range: { readonly from: string; readonly to?: string };
  /** The same range, as a filter. */
  readonly filter: string;
  readonly count: number;
  readonly errorCount: number;
  readonly chart: ChartData | undefined;
  /** Whether most events have a severity. */
  readonly hasSeverities: boolean;
  readonly types: Counts;
  readonly sources: Counts;
  readonly latestErrors: readonly Event[];
  /** Why the counts may be wrong. */
  readonly caveat?: string | undefined;
}

const overview = createClient(OverviewService, transport);
export const search = createClient(SearchService, transport);

/** Summarizes the last hours. The rollups are hourly, so a single hour is summarized by a search instead. */
export function useTraffic(hours: number): UseQueryResult<Traffic> {
  return usePacedQuery((signal) => (hours === 1 ? searchLastHour(signal) : readRollups(hours, signal)), {
    queryKey: ["traffic", hours],
    intervalMs: 15_000,
  });
}

/** The counts of one field, and whether they cover only the newest events. */
export function facetOf(
  facets: readonly Facet[],
  name: string,
): { counts: Counts; capped: boolean; sampleSize: number } {
  const { values = [], capped = false, sampleSize = 0 } = facets.find(({ field }) => field === name) ?? {};
  return { counts: toCounts(values), capped, sampleSize };
}

/** Adds up a histogram in the intervals of a chart, which must be at least as long as its own. */
export function countsIn({ times, intervalMs }: ChartData, histogram: Histogram | undefined): number[] {
  const groups = Map.groupBy(histogram?.buckets ?? [], ({ startTime }) =>
    Math.floor(toMs(startTime ?? 0) / intervalMs),
  );
  return times.map(
    (time) => groups.get(time / intervalMs)?.reduce((sum, { count }) => sum + Number(count), 0) ?? 0,
  );
}

function toCounts(values: Facet["values"]): Counts {
  return new Map(values.map(({ value, count }) => [value, Number(count)]));
}

function totalsOf(histogram: Histogram | undefined): Pick<Traffic, "count" | "errorCount" | "hasSeverities"> {
  const counts = histogram?.buckets.flatMap(({ countBySeverity }) => countBySeverity) ?? [];
  const countFrom = (lowest: Severity): number =>
    counts.reduce((sum, { severity, count }) => sum + (severity >= lowest ? Number(count) : 0), 0);
  const count = countFrom(Severity.UNSPECIFIED);
  return {
    count,
    errorCount: countFrom(Severity.ERROR),
    hasSeverities: countFrom(Severity.TRACE) > count / 2,
  };
}

async function readRollups(hours: number, signal: AbortSignal): Promise<Traffic> {
  const response = await overview.getOverview(
    { startTime: timestampFromMs(Date.now() - hours * HOUR_MS) },
    { signal },
  );
  const lagMs = response.staleness && durationMs(response.staleness);
  const behind = lagMs
    ? `The counts may lack events stored in the last ${formatDuration(lagMs)}.`
    : undefined;
  const [from, to] = [toIso(response.startTime ?? 0), toIso(response.endTime ?? 0)];
  return {
    range: { from, to },
    filter: `time >= "${from}" AND time < "${to}"`,
    ...totalsOf(response.histogram),
    chart: response.histogram && severityChartData(response.histogram),
    types: toCounts(response.types),
    sources: toCounts(response.sources),
    latestErrors: response.alerts,
    caveat:
      lagMs === undefined
        ? "The workers are still building the hourly counts, so they may be too low."
        : behind,
  };
}

async function searchLastHour(signal: AbortSignal): Promise<Traffic> {
  const filter = "time >= now-1h AND time <= now";
  const [{ histogram, facets, missing }, errors] = await Promise.all([
    search.searchEvents({ filter, pageSize: 1, summaries: [Summary.HISTOGRAM, Summary.FACETS] }, { signal }),
    search.searchEvents(
      { filter: `${filter} AND ${ERRORS}`, pageSize: 20, summaries: [Summary.NONE] },
      { signal },
    ),
  ]);
  if (missing[0] !== undefined) throw new Error(missing[0].message);
  const [types, sources] = [facetOf(facets, "type"), facetOf(facets, "source")];
  const totals = totalsOf(histogram);
  const estimate = ({ counts, sampleSize }: typeof types): Counts =>
    sampleSize > 0
      ? new Map([...counts].map(([name, count]) => [name, Math.round((count / sampleSize) * totals.count)]))
      : counts;
  return {
    range: { from: "now-1h" },
    filter,
    ...totals,
    chart: histogram && perMinute(severityChartData(histogram)),
    types: estimate(types),
    sources: estimate(sources),
    caveat:
      types.capped || sources.capped
        ? "The counts of sources and types are estimated from the newest events."
        : undefined,
    latestErrors: errors.events,
  };
}

/** Spreads a chart over the whole last hour. A search's histogram ends at its last event, which would hide an outage. */
function perMinute({ times, series }: ChartData): ChartData {
  const minuteOf = (ms: number): number => ms - (ms % 60_000);
  const last = minuteOf(Math.max(Date.now(), ...times));
  const minutes = Array.from({ length: 61 }, (_, index) => last - (60 - index) * 60_000);
  const sumAt = (values: readonly (number | null)[], minute: number): number =>
    times.reduce((sum, time, index) => sum + (minuteOf(time) === minute ? (values[index] ?? 0) : 0), 0);
  return {
    times: minutes,
    intervalMs: 60_000,
    series: series.map((each) => ({ ...each, values: minutes.map((minute) => sumAt(each.values, minute)) })),
  };
}

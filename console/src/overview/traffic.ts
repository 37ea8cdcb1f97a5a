import { durationMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";

import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { type Event, type Facet, SearchService, Severity, Summary } from "#sdk/index.ts";
import { toIso } from "../admin/values.tsx";
import { transport } from "../api/client.ts";
import { formatDuration } from "../lib/format.ts";
import { type ChartData } from "../ui/chart.tsx";
import { severityChartData } from "../ui/severity.tsx";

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
  readonly count: number;
  readonly errorCount: number;
  readonly chart: ChartData | undefined;
  readonly types: Pick<Facet, "values" | "capped">;
  readonly sources: Pick<Facet, "values" | "capped">;
  readonly latestErrors: readonly Event[];
  /** Why the counts may be too low. */
  readonly caveat?: string | undefined;
}

const overview = createClient(OverviewService, transport);
const search = createClient(SearchService, transport);

/** Summarizes the last hours. The rollups are hourly, so a single hour is summarized by a search instead. */
export function useTraffic(hours: number) {
  return useQuery({
    queryKey: ["traffic", hours],
    queryFn: ({ signal }) => (hours === 1 ? searchLastHour(signal) : readRollups(hours, signal)),
    refetchInterval: 15_000,
  });
}

async function readRollups(hours: number, signal: AbortSignal): Promise<Traffic> {
  const response = await overview.getOverview(
    { startTime: timestampFromMs(Date.now() - hours * 3_600_000) },
    { signal },
  );
  const lagMs = response.staleness && durationMs(response.staleness);
  const behind = lagMs
    ? `The counts may lack events stored in the last ${formatDuration(lagMs)}.`
    : undefined;
  return {
    range: { from: toIso(response.startTime ?? 0), to: toIso(response.endTime ?? 0) },
    count: Number(response.count),
    errorCount: Number(response.errorCount),
    chart: response.histogram && severityChartData(response.histogram),
    types: { values: response.types, capped: false },
    sources: { values: response.sources, capped: false },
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
  const counts = histogram?.buckets.flatMap(({ countBySeverity }) => countBySeverity) ?? [];
  const countFrom = (lowest: Severity): number =>
    counts.reduce((sum, { severity, count }) => sum + (severity >= lowest ? Number(count) : 0), 0);
  const facetOf = (name: string) =>
    facets.find(({ field }) => field === name) ?? { values: [], capped: false };
  return {
    range: { from: "now-1h" },
    count: countFrom(Severity.UNSPECIFIED),
    errorCount: countFrom(Severity.ERROR),
    chart: histogram && perMinute(severityChartData(histogram)),
    types: facetOf("type"),
    sources: facetOf("source"),
    latestErrors: errors.events,
  };
}

/** Spreads a chart over the whole last hour. A search's histogram ends at its last event, which would hide an outage. */
function perMinute({ times, series }: ChartData): ChartData {
  const minuteOf = (ms: number): number => ms - (ms % 60_000);
  const last = minuteOf(Math.max(Date.now(), ...times));
  const minutes = Array.from({ length: 61 }, (_, index) => last - (60 - index) * 60_000);
  const sumAt = (values: readonly number[], minute: number): number =>
    times.reduce((sum, time, index) => sum + (minuteOf(time) === minute ? (values[index] ?? 0) : 0), 0);
  return {
    times: minutes,
    intervalMs: 60_000,
    series: series.map((each) => ({ ...each, values: minutes.map((minute) => sumAt(each.values, minute)) })),
  };
}

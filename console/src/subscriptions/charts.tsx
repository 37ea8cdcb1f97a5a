import "./subscriptions.css";

import { type Duration, durationMs, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@tanstack/react-query";
import { type ReactNode } from "react";

import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { type GetSubscriptionStatsResponse, type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../admin/clients.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Chart, type ChartData, Legend } from "../ui/chart.tsx";
import { ErrorNotice } from "../ui/feedback.tsx";
import { Select } from "../ui/forms/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { destinationOf } from "./destinations/kinds.ts";

const RANGES = [
  { value: "1h", label: "1 hour", ms: HOUR_MS },
  { value: "3h", label: "3 hours", ms: 3 * HOUR_MS },
  { value: "24h", label: "24 hours", ms: DAY_MS },
  { value: "7d", label: "7 days", ms: 7 * DAY_MS },
  { value: "30d", label: "30 days", ms: 30 * DAY_MS },
] as const;

/** A subscription's successful and failed attempts over time, and how long they took. */
export function AttemptCharts({ subscription }: { readonly subscription: Subscription }) {
  const { name } = subscription;
  const [chosen, setRange] = useUrlState("range", "24h");
  const range = RANGES.find(({ value }) => value === chosen) ?? RANGES[2];
  const { data, error, refetch } = useQuery({
    queryKey: ["subscription-stats", name, range.ms],
    queryFn: ({ signal }) => {
      const now = Date.now();
      const request = { name, since: timestampFromMs(now - range.ms), until: timestampFromMs(now) };
      return api.subscriptions.getSubscriptionStats(request, { signal }).then(toCharts);
    },
    refetchInterval: 10_000,
  });
  const panel = (title: string, chart: ChartData | undefined, control?: ReactNode) => (
    <Panel title={title} description={chart && <Legend series={chart.series} />} actions={control}>
      <div className="attempt-chart">
        {chart &&
          (data?.isEmpty ? (
            <p className="muted">No attempts in this range</p>
          ) : (
            <Chart label={title} data={chart} height={120} />
          ))}
      </div>
    </Panel>
  );
  if (data === undefined && error) return <ErrorNotice error={error} onRetry={refetch} />;
  return (
    <div className="attempt-charts">
      {panel("Attempts", data?.attempts)}
      {panel(
        destinationOf(subscription).isPush ? "Response time" : "Processing time",
        data?.durations,
        <Select hideLabel label="Time range" options={RANGES} value={range.value} onChange={setRange} />,
      )}
    </div>
  );
}

function toCharts({ buckets, interval }: GetSubscriptionStatsResponse) {
  const msOf = (duration: Duration | undefined): number => (duration ? durationMs(duration) : 0);
  const axis = { times: buckets.map(({ time }) => timestampMs(time!)), intervalMs: msOf(interval) };
  const attempts: ChartData = {
    ...axis,
    series: [
      {
        label: "Succeeded",
        color: "--chart-info",
        values: buckets.map(({ succeeded }) => Number(succeeded)),
      },
      { label: "Failed", color: "--chart-error", values: buckets.map(({ failed }) => Number(failed)) },
    ],
  };
  const durations: ChartData = {
    ...axis,
    isDuration: true,
    series: [
      { label: "Median", color: "--chart-info", values: buckets.map((each) => msOf(each.typicalDuration)) },
      {
        label: "p95",
        color: "--chart-debug",
        values: buckets.map((each) => msOf(each.slowDuration)),
      },
    ],
  };
  return {
    attempts,
    durations,
    isEmpty: buckets.every(({ succeeded, failed }) => succeeded + failed === 0n),
  };
}

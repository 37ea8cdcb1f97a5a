import "./overview.css";

import { useQuery } from "@connectrpc/connect-query";

import { SearchService, Summary } from "#sdk/index.ts";
import { FirstEventGuide } from "../events/first-event.tsx";
import { formatCount } from "../lib/format.ts";
import { href, useUrlState } from "../lib/url-state.ts";
import { Stat } from "../ui/details.tsx";
import { Badge, ErrorNotice, Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { DeliveredStat } from "./delivered.tsx";
import { Banners, Notes, problemsOf, useFindings } from "./findings.tsx";
import { useHealth } from "./health.ts";
import { Attention, LatestErrors, TopValues, TrafficChart } from "./panels.tsx";
import { Storage } from "./storage.tsx";
import { ERRORS, RANGES, type Traffic, useTraffic } from "./traffic.ts";

const percent = new Intl.NumberFormat("en", { style: "percent", maximumSignificantDigits: 2 });

/** Traffic and health at a glance. Every figure links to the page that explains it. */
export default function OverviewPage() {
  const [chosen, setRange] = useUrlState("range", "24h");
  const range = RANGES.find(({ value }) => value === chosen) ?? RANGES[1];
  const query = useTraffic(range.hours);
  const figures = useHealth();
  const { findings, isClear } = useFindings();
  const problems = problemsOf(findings);
  const isHealthy =
    isClear && !query.isError && figures.every(({ value }) => value !== "—" && value !== "Unknown");
  const newest = useQuery(
    SearchService.method.searchEvents,
    { pageSize: 1, summaries: [Summary.NONE] },
    { enabled: query.data?.count === 0 },
  );
  const isNew = query.data?.count === 0 && newest.data?.events.length === 0;
  return (
    <Page
      title="Overview"
      status={isHealthy && <Badge tone="success">No problems found</Badge>}
      actions={<Segmented label="Time range" options={RANGES} value={range.value} onChange={setRange} />}
    >
      <Banners findings={findings} />
      <div className="overview-stats">
        <TrafficStats traffic={query.data} isFailed={query.isError} period={range.label} />
        <DeliveredStat hours={range.hours} />
        {figures.map((figure) => (
          <Stat
            key={figure.label}
            {...figure}
            tone={problems.find(({ page }) => figure.href.startsWith(page))?.tone}
          />
        ))}
      </div>
      {problems.length > 0 && <Attention problems={problems} />}
      <Notes findings={findings} />
      {!isNew && query.data?.caveat !== undefined && <Notice>{query.data.caveat}</Notice>}
      {isNew && (
        <Panel>
          <FirstEventGuide />
        </Panel>
      )}
      {/* The traffic panels share one query, so its error is shown once. */}
      <ErrorNotice error={query.error} onRetry={query.refetch} />
      {!isNew && !query.isLoadingError && (
        <TrafficPanels query={{ data: query.data, error: null, refetch: query.refetch }} />
      )}
      {!isNew && <Storage />}
    </Page>
  );
}

function TrafficPanels({ query }: Parameters<typeof LatestErrors>[0]) {
  return (
    <div className="overview-grid">
      <TrafficChart query={query} />
      <TrafficChart query={query} errorsOnly />
      <TopValues query={query} field="type" />
      <TopValues query={query} field="source" />
      <LatestErrors query={query} />
    </div>
  );
}

function TrafficStats(props: {
  readonly traffic: Traffic | undefined;
  readonly isFailed: boolean;
  readonly period: string;
}) {
  const { traffic, isFailed, period } = props;
  if (traffic === undefined) {
    const pending = isFailed
      ? { value: "Unknown", note: "Could not be checked" }
      : { value: "—", note: "Loading…" };
    return ["Events", "Error events"].map((label) => (
      <Stat key={label} label={label} href="/events" {...pending} />
    ));
  }
  const { count, errorCount, range } = traffic;
  return (
    <>
      <Stat
        label="Events"
        value={formatCount(count)}
        note={`Last ${period.replace(/^1 /, "")}`}
        href={href("/events", range)}
      />
      <Stat
        label="Error events"
        value={formatCount(errorCount)}
        note={`${percent.format(count === 0 ? 0 : errorCount / count)} of events have the severity error or fatal`}
        href={href("/events", { filter: ERRORS, ...range })}
      />
    </>
  );
}

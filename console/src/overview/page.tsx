import "./overview.css";

import { useQuery } from "@connectrpc/connect-query";
import { lazy, Suspense } from "react";

import { SearchService, Summary } from "#sdk/index.ts";
import { FirstEventGuide } from "../events/first-event.tsx";
import { plural } from "../lib/format.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Stat } from "../ui/details.tsx";
import { Badge, Notice, type Tone } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { Attention } from "./attention.tsx";
import { useBreakdown } from "./breakdown.ts";
import { type Figure, useFigures } from "./figures.ts";
import {
  Banners,
  isNote,
  Notes,
  problemsOf,
  Skipped,
  toneOf as toneOfFinding,
  useFindings,
} from "./findings.tsx";
import { FlowPanel } from "./flow/panel.tsx";
import { Storage } from "./storage.tsx";
import { useOwnSubscriptions } from "./subscriptions.ts";
import { RANGES, useTraffic } from "./traffic.ts";

// The charts are below the flow, which need not wait for their library.
const Charts = lazy(() => import("./charts.tsx"));

/** The flow of events and its health at a glance. Everything links to the page that explains it. */
export default function OverviewPage() {
  const [chosen, setRange] = useUrlState("range", "24h");
  const range = RANGES.find(({ value }) => value === chosen) ?? RANGES[1];
  const period = range.label.replace(/^1 /, "");
  const query = useTraffic(range.hours);
  const breakdown = useBreakdown(range.hours, query.data);
  const own = useOwnSubscriptions();
  const { figures, isComplete } = useFigures(range.hours, period, query, own);
  const { findings, skipped, isClear } = useFindings();
  const problems = problemsOf(findings);
  const urgent = findings.filter((each) => !isNote(each));
  // The flow already marks the subscriptions that have a problem.
  const toneOf = ({ href }: Figure): Tone | undefined =>
    href === "/subscriptions" ? undefined : problems.find(({ page }) => page === href)?.tone;
  const newest = useQuery(
    SearchService.method.searchEvents,
    { pageSize: 1, summaries: [Summary.NONE] },
    { enabled: query.data?.count === 0 },
  );
  const isNew = query.data?.count === 0 && newest.data?.events.length === 0;
  return (
    <Page
      title="Overview"
      status={
        urgent[0] ? (
          <Badge tone={toneOfFinding(urgent[0])}>
            {plural(urgent.length, "thing needs", "things need")} attention
          </Badge>
        ) : (
          isClear && isComplete && <Badge tone="success">No problems found</Badge>
        )
      }
      actions={<Segmented label="Time range" options={RANGES} value={range.value} onChange={setRange} />}
    >
      <Banners findings={findings} />
      {isNew && (
        <Panel>
          <FirstEventGuide />
        </Panel>
      )}
      <FlowPanel period={period} events={breakdown} traffic={query} own={own} />
      {problems.length > 0 && <Attention problems={problems} />}
      <div className="overview-stats">
        {figures.map((figure) => (
          <Stat key={figure.label} {...figure} tone={toneOf(figure)} />
        ))}
      </div>
      <Notes findings={findings} />
      <Skipped parts={skipped} />
      {!isNew && query.data?.caveat !== undefined && <Notice>{query.data.caveat}</Notice>}
      <Suspense>{breakdown && breakdown.count > 0 && <Charts events={breakdown} />}</Suspense>
      {!isNew && <Storage />}
    </Page>
  );
}

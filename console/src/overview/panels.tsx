import { ChevronRight, CircleAlert, CircleCheck, TriangleAlert } from "lucide-react";
import { Link, useLocation } from "wouter";

import { attributeOf } from "#sdk/index.ts";
import { toIso } from "../admin/values.tsx";
import { eventHref, timeOf } from "../events/rows.ts";
import { equals } from "../filter/conditions.ts";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Chart, Legend } from "../ui/chart.tsx";
import { EmptyState } from "../ui/feedback.tsx";
import { type Loadable, Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { type Problem } from "./findings.tsx";
import { ERRORS, type Traffic } from "./traffic.ts";

const MAX_ROWS = 8;
const NO_EVENTS = <EmptyState title="No events in this range" />;
const NO_ERRORS = <EmptyState icon={CircleCheck} title="No error events in this range" />;

interface TrafficProps {
  readonly query: Loadable<Traffic>;
}

/** Problems with links to their pages, the most serious first. */
export function Attention({ problems }: { readonly problems: readonly Problem[] }) {
  const hidden = problems.length - MAX_ROWS;
  return (
    <Panel flush title="Needs attention" description={hidden > 0 && `${formatCount(hidden)} more not shown`}>
      <ul className="overview-list">
        {problems.slice(0, MAX_ROWS).map(({ tone, title, detail, href: target }) => (
          <li key={title}>
            <Link href={target}>
              {tone === "danger" ? (
                <CircleAlert className="text-danger" />
              ) : (
                <TriangleAlert className="text-warning" />
              )}
              <strong className="truncate">{title}</strong>
              <span className="muted truncate grow" title={detail}>
                {detail}
              </span>
              <ChevronRight className="muted" />
            </Link>
          </li>
        ))}
      </ul>
    </Panel>
  );
}

/** All events, or only errors, over time. Selecting intervals opens their events. */
export function TrafficChart({
  query,
  errorsOnly = false,
}: TrafficProps & { readonly errorsOnly?: boolean }) {
  const [, navigate] = useLocation();
  const all = query.data?.chart;
  const series =
    all?.series.filter(({ label }) => !errorsOnly || label === "Error" || label === "Fatal") ?? [];
  const title = errorsOnly ? "Error events" : "Volume";
  const open = (from: number, to: number): void =>
    navigate(href("/events", { filter: errorsOnly ? ERRORS : "", from: toIso(from), to: toIso(to) }));
  return (
    <Panel
      title={title}
      className={errorsOnly ? "" : "overview-wide"}
      actions={<Legend series={series} />}
      query={query}
    >
      {() => {
        if (all === undefined || series.length === 0) return errorsOnly ? NO_ERRORS : NO_EVENTS;
        return <Chart label={title} data={{ ...all, series }} height={190} onZoom={open} />;
      }}
    </Panel>
  );
}

/** The most frequent types or sources. */
export function TopValues({ query, field }: TrafficProps & { readonly field: "type" | "source" }) {
  const key = `${field}s` as const;
  return (
    <Panel
      flush
      title={`Top ${key}`}
      description={query.data?.[key].capped && "Among the newest 3,000 events"}
      query={query}
    >
      {({ [key]: { values }, range }) =>
        values.length === 0 ? (
          NO_EVENTS
        ) : (
          <ol className="overview-list">
            {values.slice(0, MAX_ROWS).map(({ value, count }) => (
              <li key={value}>
                <Link href={href("/events", { filter: equals(field, value), ...range })} title={value}>
                  <span
                    className="overview-bar"
                    style={{ width: `${(Number(count) / Number(values[0]?.count)) * 100}%` }}
                  />
                  <span className="truncate grow">{value}</span>
                  <span className="muted">{formatCount(count)}</span>
                </Link>
              </li>
            ))}
          </ol>
        )
      }
    </Panel>
  );
}

/** The newest events with the severity error or fatal. */
export function LatestErrors({ query }: TrafficProps) {
  return (
    <Panel flush title="Latest error events" query={query}>
      {({ latestErrors }) =>
        latestErrors.length === 0 ? (
          NO_ERRORS
        ) : (
          <ol className="overview-list">
            {latestErrors.slice(0, MAX_ROWS).map((event) => (
              <li key={eventHref(event)}>
                <Link href={eventHref(event)}>
                  <span className="truncate grow">
                    {event.cloudEvent?.type}{" "}
                    <span className="muted">{attributeOf(event.cloudEvent, "subject")}</span>
                  </span>
                  <span className="muted">
                    <Time value={timeOf(event)} relative />
                  </span>
                </Link>
              </li>
            ))}
          </ol>
        )
      }
    </Panel>
  );
}

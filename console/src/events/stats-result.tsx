import { useState } from "react";
import { Link } from "wouter";

import {
  createMeasureFormat,
  describeGaps,
  MEASURE_TITLES,
  measuresOf,
  NO_VALUE,
  payloadTextOf,
} from "#frontend/search/stats.ts";
import { type PlainEvent, type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { and } from "../filter/conditions.ts";
import { formatCount, plural } from "../lib/format.ts";
import { href, type Params, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";
import { StatsChart } from "./stats-chart.tsx";

const GROUPS_PER_STEP = 100;
const PAYLOAD_CHARACTERS = 200;

interface StatsResultProps {
  readonly stats: Stats;
  readonly query: StatsQuery;
  /** The page's filter, without its time range. */
  readonly filter: string;
  readonly readAt: number;
  /** What a link to a group's events changes in the page's URL, besides the filter. */
  readonly params: Params;
}

/** A row with a bar for each group, which leads to its events, below the reasons why the result may be incomplete. */
export function StatsResult({ stats, query, filter, readAt, params }: StatsResultProps) {
  const { by = [], latest } = query;
  const others = { ...Object.fromEntries(useParams()), ...params };
  const [shown, setShown] = useState(GROUPS_PER_STEP);
  const { groups } = stats;
  const measures = measuresOf(query);
  const formats = measures.map((measure) => createMeasureFormat(measure, groups));
  const valueOf = (group: StatsGroup): number => Number(group[measures[0] ?? "count"] ?? 0);
  const sizeOf = (group: StatsGroup): number => Math.min(Math.abs(valueOf(group)), Number.MAX_VALUE);
  const largest = Math.max(...groups.map(sizeOf)) || 1;
  const rows = groups.slice(0, shown).map((group) => (
    <tr key={JSON.stringify(group.key)}>
      <th scope="row">
        {group.filter === undefined ? (
          <GroupName group={group} by={by} />
        ) : (
          <Link href={href("/events", { ...others, filter: and(filter, group.filter) })}>
            <GroupName group={group} by={by} />
          </Link>
        )}
        <span
          className="stats-bar"
          data-negative={valueOf(group) < 0 || undefined}
          style={{ width: `${100 * (sizeOf(group) / largest)}%` }}
        />
      </th>
      <td>{formatCount(group.count)}</td>
      {formats.map((format, index) => (
        <td key={measures[index]}>
          {format(group)}
          {index === 0 && <LeftOut group={group} />}
        </td>
      ))}
      {latest && <td className="stats-latest">{group.latest && <Latest event={group.latest} />}</td>}
    </tr>
  ));
  return (
    <>
      {!stats.complete && (
        <Notice tone="warning">
          <strong>This may be incomplete.</strong> {describeGaps(stats, query).join(" ")}
        </Notice>
      )}
      <p className="muted" role="status">
        {plural(stats.count, "event")} in {plural(groups.length, "group")}, as of <Time value={readAt} />.
        {stats.timeZone && ` Dates are in the time zone ${stats.timeZone}.`}
      </p>
      <StatsChart stats={stats} query={query} />
      {rows.length > 0 && (
        <div className="stats-scroll">
          <table
            className="stats-table"
            aria-label="Groups"
            data-wide={measures.length > 1 || latest || undefined}
          >
            <thead>
              <tr>
                <th scope="col">{by.join(" · ") || "Group"}</th>
                <th scope="col">Events</th>
                {measures.map((measure) => (
                  <th key={measure} scope="col">
                    {MEASURE_TITLES[measure]}
                  </th>
                ))}
                {latest && (
                  <th scope="col" className="stats-latest">
                    Latest event
                  </th>
                )}
              </tr>
            </thead>
            <tbody>{rows}</tbody>
          </table>
        </div>
      )}
      {groups.length > shown && (
        <Button onClick={() => setShown(shown + GROUPS_PER_STEP)}>
          Show more ({formatCount(groups.length - shown)} left)
        </Button>
      )}
    </>
  );
}

function GroupName({ group, by }: { readonly group: StatsGroup; readonly by: readonly string[] }) {
  // The offset stays, because it tells a repeated hour from the first.
  const key = group.key.map((value, level) =>
    by[level] === "minute" || by[level] === "hour"
      ? value!.replace(/T(\d\d:\d\d):00Z?/, " $1 ").trim()
      : value,
  );
  return (
    <span className="stats-name">
      {key.length === 0 && "All events"}
      {key.map((value, index) => (
        <span key={index}>
          {index > 0 && " · "}
          {value ? <bdi>{value}</bdi> : <i>{value === null ? NO_VALUE : "(empty)"}</i>}
        </span>
      ))}
    </span>
  );
}

function Latest({ event }: { readonly event: PlainEvent }) {
  return (
    <>
      <Link href={href("/event", { name: event.name, time: event.time })}>
        <Time value={Date.parse(event.time ?? "") || Date.parse(event.receiveTime)} />
      </Link>
      <small className="muted truncate">
        <bdi>{payloadTextOf(event).slice(0, PAYLOAD_CHARACTERS)}</bdi>
      </small>
    </>
  );
}

function LeftOut({ group: { missing, notNumbers, erased } }: { readonly group: StatsGroup }) {
  return Object.entries({ missing, "not numeric": notNumbers, erased })
    .filter(([, count]) => count > 0)
    .map(([label, count]) => (
      <small key={label} className="muted">
        {formatCount(count)} {label}
      </small>
    ));
}

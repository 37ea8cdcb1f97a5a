import { useState } from "react";
import { Link } from "wouter";

import {
  createValueFormat,
  describeGaps,
  describeSize,
  NO_VALUE,
  payloadTextOf,
  TIME_UNITS,
  titleOf,
  valueNamesOf,
} from "#frontend/search/stats.ts";
import { type PlainEvent, type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { and } from "../filter/conditions.ts";
import { formatCount } from "../lib/format.ts";
import { href, type Params, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";
import { leadingValueOf, StatsChart } from "./stats-chart.tsx";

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
  const names = valueNamesOf(query);
  const formats = names.map((name) => createValueFormat(name, groups));
  const leading = leadingValueOf(query);
  const valueOf = (group: StatsGroup): number => Number(group[leading] ?? 0);
  const sizeOf = (group: StatsGroup): number => Math.min(Math.abs(valueOf(group)), Number.MAX_VALUE);
  const largest = groups.reduce((most, group) => Math.max(most, sizeOf(group)), 0) || 1;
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
      <td data-label="Events">{formatCount(group.count)}</td>
      {formats.map((format, index) => (
        <td key={names[index]} data-label={titleOf(names[index]!)}>
          {format(group)}
          {index === 0 && <LeftOut group={group} />}
        </td>
      ))}
      {latest && (
        <td className="stats-latest" data-label="Latest event">
          {group.latest && <Latest event={group.latest} />}
        </td>
      )}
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
        {describeSize(stats)}, as of <Time value={readAt} />.
        {stats.timeZone && ` The periods are in the time zone ${stats.timeZone}.`}
      </p>
      <StatsChart stats={stats} query={query} />
      {rows.length > 0 && (
        <div className="stats-scroll">
          <table
            className="stats-table"
            aria-label="Groups"
            data-wide={names.length > 1 || latest || undefined}
          >
            <thead>
              <tr>
                <th scope="col">{by.join(" · ") || "Group"}</th>
                <th scope="col">Events</th>
                {names.map((name) => (
                  <th key={name} scope="col">
                    {titleOf(name)}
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
    TIME_UNITS.some((unit) => unit === by[level])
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

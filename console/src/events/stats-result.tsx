import { useState } from "react";
import { Link } from "wouter";

import {
  createValueFormat,
  describeAbsentFields,
  describeGaps,
  describeSize,
  NO_VALUE,
  payloadTextOf,
  TIME_UNITS,
  titleOf,
  valueNamesOf,
} from "#frontend/search/stats.ts";
import { type PlainEvent, type Stats, type StatsGroup, type StatsQuery } from "#sdk/index.ts";
import { type StatsTotals } from "#sdk/stats/types.ts";
import { and } from "../filter/conditions.ts";
import { formatCount } from "../lib/format.ts";
import { href, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";
import { viewAsOf } from "./selection.ts";
import { leadingValueOf, StatsChart } from "./stats-chart.tsx";
import { type View, viewParamsOf } from "./view.ts";

const GROUPS_PER_STEP = 100;
const PAYLOAD_CHARACTERS = 200;

interface StatsResultProps {
  readonly stats: Stats;
  readonly query: StatsQuery;
  readonly view: View;
  /** The server's time as of which the result was computed, in epoch milliseconds. */
  readonly now: number;
}

/**
 * The totals, and a row with a bar for each group, below the reasons why the result may be wrong. A row leads to the events
 * that it counts.
 */
export function StatsResult({ stats, query, view, now }: StatsResultProps) {
  const { by = [], latest } = query;
  const { filter, from, to, asOf } = viewAsOf(view, now);
  const others = { ...viewParamsOf(useParams()), from, to, asof: asOf, live: undefined };
  const [shown, setShown] = useState(GROUPS_PER_STEP);
  const { groups } = stats;
  const names = valueNamesOf(query);
  const formats = names.map((name) => createValueFormat(name, [stats, ...groups], query));
  const cellsOf = (totals: StatsTotals) => (
    <>
      <td data-label="Events">{formatCount(totals.count)}</td>
      {formats.map((format, index) => (
        <td key={names[index]} data-label={titleOf(names[index]!)}>
          {format(totals)}
          {index === 0 && <LeftOut totals={totals} />}
        </td>
      ))}
    </>
  );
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
      {cellsOf(group)}
      {latest && (
        <td className="stats-latest" data-label="Latest event">
          {group.latest && <Latest event={group.latest} />}
        </td>
      )}
    </tr>
  ));
  return (
    <>
      {describeAbsentFields(stats, query).map((warning) => (
        <Notice key={warning} tone="warning">
          {warning}
        </Notice>
      ))}
      {!stats.complete && (
        <Notice tone="warning">
          <strong>This may be incomplete.</strong> {describeGaps(stats, query).join(" ")}
        </Notice>
      )}
      <p className="muted" role="status">
        {describeSize(stats)}, as of <Time value={now} />.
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
              {stats.groupCount > 1 && (
                <tr className="stats-total">
                  <th scope="row">
                    Total
                    {groups.length < stats.groupCount && ` of all ${formatCount(stats.groupCount)} groups`}
                  </th>
                  {cellsOf(stats)}
                  {latest && <td className="stats-latest" />}
                </tr>
              )}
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

function LeftOut({ totals: { missing, notNumbers, erased } }: { readonly totals: StatsTotals }) {
  return Object.entries({ missing, "not numeric": notNumbers, erased })
    .filter(([, count]) => count > 0)
    .map(([label, count]) => (
      <small key={label} className="muted">
        {formatCount(count)} {label}
      </small>
    ));
}

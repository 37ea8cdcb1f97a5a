import { type LossPeriod } from "#postgres/accounting/loss-periods.ts";

import { formatTime } from "../status/problem.ts";

/** A message names the offsets of this many partitions. `weir audit --json` has all. */
const MAX_PARTITIONS = 3;

/** Says what happened to a topic in a loss period, as a sentence without its full stop. */
export function describeCause(topic: string, { isFailover, isLogReplaced, offsets }: LossPeriod): string {
  if (isFailover) return `${topic} lost its newest records in a failover or a restore of PostgreSQL`;
  if (isLogReplaced) return `${topic} was recreated or truncated`;
  const total = offsets.reduce((sum, { count }) => sum + count, 0n);
  const places = offsets
    .slice(0, MAX_PARTITIONS)
    .map(
      ({ partition, from, to }) =>
        `partition ${partition}, ${to - from === 1n ? `offset ${from}` : `offsets ${from} to ${to - 1n}`}`,
    );
  if (offsets.length > MAX_PARTITIONS) places.push(`and ${offsets.length - MAX_PARTITIONS} more`);
  const records =
    total === 1n ? "1 record before it was" : `${total.toLocaleString("en")} records before they were`;
  return `${topic} lost up to ${records} stored (${places.join("; ")})`;
}

/** Says which events a loss period covers, such as "accepted after A and before B". */
export function describeAccepted({ since, until }: LossPeriod): string {
  const limits = [
    ...(since === undefined ? [] : [`after ${formatTime(since)}`]),
    ...(until === undefined ? [] : [`before ${formatTime(until)}`]),
  ];
  return `accepted ${limits.join(" and ")}`.trim();
}

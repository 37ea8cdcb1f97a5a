import { LEASE_EXPIRED } from "#core/deliveries/delivery.ts";
import { WEIR_SOURCE } from "#core/own-events.ts";
import { type ConditionCode, CONDITIONS, LONG_WAIT_MINUTES } from "#core/subscriptions/condition.ts";

import { and, type SQL, sql } from "../db/drizzle.ts";
import { IS } from "../schema/delivery-states.ts";
import { BACKLOG_SINCE, isKeyFreeSince } from "./backlog.ts";
import { AWAITED_RECOVERY } from "./cancellations.ts";
import { HAS_CONSUMER, HAS_LIVE_LEASE, HAS_LOST_CONSUMERS, MAY_BE_HANDLING } from "./consumers.ts";
import { LONG_AGO, LONG_WAIT } from "./long-wait.ts";
import { unsignableAmong } from "./missing-keys.ts";
import { type Restriction, shownBy } from "./restriction.ts";

// The one judgement of a subscription's health. It is SQL so that lists can select and count by it. Every expression here
// is about a row `subscription`, joined to its `queue` and, if it has one, its `failure_summary`.

/** SQL: a failed delivery needs attention for a day. It cannot be dismissed, and is kept much longer. */
export const RECENT_FAILURES_SINCE = "now() - interval '24 h'";

const DELIVERIES = "delivery.delivery where delivery.subscription = subscription.key";
const IS_PULL = "subscription.destination ->> 'kind' = 'pull'";

const OLDEST_PENDING = sql.raw(BACKLOG_SINCE);

/**
 * SQL: deliveries have been due since `time`, and no lease is live. Weir's own events count only from 100 on. Otherwise the
 * event `weir.problem.resolved` about a subscription without a filter would itself be due, and raise the next alert.
 */
const isUnattendedSince = (time: string): string => `
  (select bool_or(source <> '${WEIR_SOURCE}') or count(*) = 100 from (
    select source from (select * from ${DELIVERIES} and due_at < ${time} order by due_at limit 10000) as delivery
    where ${isKeyFreeSince(time)} limit 100) as due) is true
  and (select max(due_at) > now() from ${DELIVERIES} and ${IS.leased}) is not true
  and ${AWAITED_RECOVERY} is null`;

// A manual pull can lease all that was due. Those deliveries still need the consumer.
const HAS_NO_CONSUMER = `${IS_PULL} and ${HAS_LOST_CONSUMERS}
  and (${isUnattendedSince("now()")} or ${HAS_LIVE_LEASE}) and not ${MAY_BE_HANDLING}`;

// This looks at leases and attempts instead of the list of live consumers, so it also holds if a consumer is
// alive but pulls nothing.
const IS_NOT_PULLED = `${IS_PULL}
  and greatest(subscription.updated_at, queue.last_success_at, failure_summary.last_error_at) < ${LONG_AGO}
  and ${isUnattendedSince(LONG_AGO)}`;

// An outage of Weir ends the lease of a long handler too. So a live consumer is not blamed for an expired lease until the retry
// has failed as well, provided that the retry is running or comes soon.
const AWAITS_SECOND_LEASE = `(failure_summary.last_error = '${LEASE_EXPIRED}' and ${HAS_CONSUMER} and (
  select bool_and(attempt_count = schedule_start + 1
    and (${IS.leased} or due_at between ${LONG_AGO} and now() + interval '${LONG_WAIT_MINUTES} min'))
  from (select * from ${DELIVERIES} and state = 'RETRYING' order by created_at limit 1000) as delivery)) is true`;

const AWAITS_CANCELLATION = `subscription.key in (
    select subscription from delivery.recovery where state = 'RUNNING' and started_at < now() - interval '1 min')
  and ${AWAITED_RECOVERY} is not null`;

/** SQL: the row `delivery` has failed, and the caller may see it. */
export function isFailed(restriction: Restriction): SQL {
  return and(sql`state = 'FAILED'`, shownBy(restriction))!;
}

/** SQL: when the latest of the failed deliveries failed. */
export function lastFailure(restriction: Restriction): SQL {
  return sql`(select finished_at from ${sql.raw(DELIVERIES)} and ${isFailed(restriction)} order by finished_at desc limit 1)`;
}

/**
 * SQL: the most pressing condition. It reads no deliveries of an idle webhook that has never failed.
 *
 * @param among selects at least the subscriptions that are judged.
 */
export function conditionOf(among: SQL, restriction: Restriction): SQL<ConditionCode> {
  const failedAt = lastFailure(restriction);
  const hasRecentFailures = sql`failure_summary.subscription is not null and ${failedAt} > ${sql.raw(RECENT_FAILURES_SINCE)}`;
  const isFailing = sql`queue.failing_since is not null and coalesce(${OLDEST_PENDING}, ${failedAt}) is not null`;
  const isUnsignable =
    restriction.tenant === undefined ? sql`subscription.key in (${unsignableAmong(among)})` : sql`false`;
  return sql`case
    when subscription.state = 'DISABLED' then 'DISABLED'
    when subscription.state = 'PAUSED' then case when ${hasRecentFailures} then 'PAUSED_WITH_FAILURES' else 'PAUSED' end
    when subscription.destination -> 'missingCredentials' is not null then 'CREDENTIALS_MISSING'
    when ${sql.raw(HAS_NO_CONSUMER)} then 'NO_CONSUMER'
    when ${sql.raw(IS_NOT_PULLED)} then
      case when ${isFailing} or ${hasRecentFailures} then 'NOT_PULLED_WITH_FAILURES' else 'NOT_PULLED' end
    when queue.circuit ->> 'state' <> 'CLOSED' then 'CIRCUIT_OPEN'
    when (queue.circuit ->> 'holdUntil')::float8 > date_part('epoch', now()) * 1000 then 'THROTTLED'
    when ${isFailing} and not ${sql.raw(AWAITS_SECOND_LEASE)} or ${isUnsignable} then
      case when ${sql.raw(IS_PULL)} then 'HANDLER_FAILING' when ${failedAt} is null then 'RETRYING' else 'FAILING' end
    when ${hasRecentFailures} then 'RECENT_FAILURES'
    when queue.lane = 'SLOW' then 'SLOW'
    when subscription.key in (select subscription from delivery.recovery where state = 'RUNNING' and is_catch_up) then 'CATCHING_UP'
    when ${sql.raw(AWAITS_CANCELLATION)} and ${OLDEST_PENDING} is not null then 'AWAITING_CANCELLATION'
    else coalesce(${sql.raw(LONG_WAIT)} ->> 'code', 'HEALTHY') end`;
}

/** SQL: the condition is a problem or a warning. */
export function needsAttention(among: SQL, restriction: Restriction): SQL {
  const codes = Object.entries(CONDITIONS).flatMap(([code, { severity }]) =>
    severity === "problem" || severity === "warning" ? code : [],
  );
  return sql`${conditionOf(among, restriction)} = any(${sql.param(codes)}::text[])`;
}

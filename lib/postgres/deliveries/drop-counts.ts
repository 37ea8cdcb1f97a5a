import { type DropCount, MAX_COUNTED_DROPS } from "#core/deliveries/drop-limit.ts";

import { type Database } from "../db/pool.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { firstUnfinished, ITS_DELIVERIES, oldestUnfinished } from "../subscriptions/backlog.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { IS_PRIVATE, type Restriction, type SubscriptionRef } from "../subscriptions/restriction.ts";

const LIMIT = MAX_COUNTED_DROPS + 1;

async function countRows(db: Database, select: string, values: readonly unknown[]): Promise<DropCount> {
  const text = `select count(*)::int from (${select} limit ${LIMIT}) as dropped`;
  const { count } = (await db.pool.query<{ count: number }>(text, [...values])).rows[0]!;
  return { count: Math.min(count, MAX_COUNTED_DROPS), isCapped: count > MAX_COUNTED_DROPS };
}

/** SQL: the unfinished and failed deliveries of the subscriptions that meet a condition. */
function unfinishedOrFailed(condition: string, { tenant }: Restriction): string {
  const isShown = tenant === undefined ? "true" : `not ${IS_PRIVATE}`;
  return `
    select from delivery.subscription, lateral (
      select from ${firstUnfinished(LIMIT)}
      union all
      (select from ${ITS_DELIVERIES} and delivery.state = 'FAILED' and ${isShown} order by delivery.finished_at limit ${LIMIT})
    ) as owed
    where subscription.deleted_at is null and ${condition}`;
}

/** Counts what deleting a subscription drops: its unfinished deliveries, and the failed ones that the caller can see. */
export function countDroppedWithSubscription(
  db: Database,
  { id, restriction }: SubscriptionRef,
): Promise<DropCount> {
  return countRows(db, unfinishedOrFailed("subscription.id = $1", restriction), [id]);
}

/** Counts the unfinished and failed deliveries of all of a tenant's subscriptions. */
export function countDroppedWithTenant(db: Database, tenant: string): Promise<DropCount> {
  return countRows(db, unfinishedOrFailed("subscription.tenant = $1", { tenant: undefined }), [tenant]);
}

const OF_TYPE = `select from delivery.delivery where finished_at is null and event_type = $1 order by event_type, subscription`;

/** Counts the tenants' unfinished deliveries of a type. Failed ones can be retried once it is public again. */
export function countUnfinishedOfType(db: Database, type: string): Promise<DropCount> {
  return countRows(db, OF_TYPE, [type]);
}

const BETWEEN_AGES = `
select from delivery.delivery
where subscription = $1 and finished_at is null and age_from < now() - $2::float8 * interval '1 ms'
  and age_from >= coalesce(now() - $3::float8 * interval '1 ms', '-infinity')
order by age_from`;

/** Counts the unfinished deliveries that are older than a new maximum age, but not than the subscription's current one. */
export async function countNewlyTooOld(
  db: Database,
  { key, retry }: Pick<SubscriptionRow, "key" | "retry">,
  maxAgeMs: number | undefined,
): Promise<DropCount> {
  if (maxAgeMs === undefined || maxAgeMs >= (retry.maxAgeMs ?? Infinity))
    return { count: 0, isCapped: false };
  return countRows(db, BETWEEN_AGES, [key, maxAgeMs, retry.maxAgeMs ?? null]);
}

const CUTOFF = "now() - $1::float8 * interval '1 ms'";

const WAITING_LONGER = `
select from delivery.subscription, lateral ${oldestUnfinished(CUTOFF, LIMIT)}
where not ${EXPECTS_FOLLOW_UPS} and delivery.queued_at < ${CUTOFF}`;

/** Counts the deliveries that can expire and have been unfinished for longer than this, even behind a scheduled one. */
export function countWaitingLongerThan(db: Database, ms: number): Promise<DropCount> {
  return countRows(db, WAITING_LONGER, [ms]);
}

const UNSUCCESSFUL_OLDER = `
select from delivery.subscription, lateral (
  select from ${ITS_DELIVERIES} and delivery.state in ('FAILED', 'CANCELLED')
    and delivery.created_at < ${CUTOFF} and delivery.finished_at < ${CUTOFF} limit ${LIMIT}) as old`;

/** Counts the deliveries that failed or were cancelled longer ago than this. */
export function countUnsuccessfulOlderThan(db: Database, ms: number): Promise<DropCount> {
  return countRows(db, UNSUCCESSFUL_OLDER, [ms]);
}

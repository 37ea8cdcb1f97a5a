import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { and, count, eq, gt, isNull, type SQL, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { MISSING_KEY, type MissingKey, unsignableAmong } from "./missing-keys.ts";
import { type SubscriptionRow } from "./queue.ts";
import { deliveries, failureSummaries, queues, subscriptions } from "../schema/tables/deliveries.ts";
import {
  EVERY_TENANT,
  isIn,
  isNamed,
  type Restriction,
  shownBy,
  type SubscriptionRef,
  type SubscriptionSet,
} from "./restriction.ts";

/** A subscription with what is known of its health. */
export interface SubscriptionView {
  readonly subscription: SubscriptionRow;
  readonly queue: typeof queues.$inferSelect;
  readonly failures: typeof failureSummaries.$inferSelect | null;
  /** The worker whose lease is current. */
  readonly worker: string | null;
  /** Set if a live worker cannot sign it. Tenants are not told. */
  readonly missingKey: MissingKey | null;
  /** Counting deliveries stopped at this number. */
  readonly countLimit: number;
  /** Unfinished deliveries. */
  readonly backlog: number;
  /** When the oldest of them was created. */
  readonly oldestPending: bigint | null;
  /** Failed deliveries. */
  readonly failed: number;
  /** When the latest of them failed. */
  readonly lastFailure: bigint | null;
}

/** Which subscriptions to list. See ListSubscriptionsRequest. */
export interface SubscriptionQuery extends SubscriptionSet {
  readonly text: string;
  readonly state: SubscriptionState | undefined;
  readonly isFailing: boolean;
}

/** Counting reads one index entry per delivery, so it stops here. The subscriptions of a page share this limit. */
export const MAX_COUNTED_DELIVERIES = 1_000_000;
/** A tenant's requests cost less. */
const MAX_COUNTED_FOR_TENANT = 100_000;

/** SQL: a failed delivery needs attention for a day. It cannot be dismissed, and is kept much longer. */
export const RECENT_FAILURES_SINCE = "now() - interval '24 h'";

const oldestIn = (state: string, key: SQL = sql`${subscriptions.key}`): SQL =>
  sql`(select min(created_at) from delivery.delivery where subscription = ${key} and state = ${state})`;

const isFailed = (restriction: Restriction): SQL => and(sql`state = 'FAILED'`, shownBy(restriction))!;

const lastFailureOf = (key: SQL, restriction: Restriction): SQL =>
  sql`(select finished_at from delivery.delivery
    where subscription = ${key} and ${isFailed(restriction)} order by finished_at desc limit 1)`;

// Each list is built once. Testing every subscription's deliveries would take an index lookup for each.
function needsAttention(among: SQL | undefined, restriction: Restriction): SQL {
  const isInSet =
    among === undefined
      ? sql`true`
      : sql`subscription = any(array(select key from ${subscriptions} where ${among} and deleted_at is null))`;
  const unsignable = restriction.tenant === undefined ? sql`${unsignableAmong(among)} union all` : sql``;
  const key = sql`queue.subscription`;
  const hasUndelivered = sql`coalesce(${oldestIn("RETRYING", key)}, ${oldestIn("PENDING", key)},
    ${lastFailureOf(key, restriction)}) is not null`;
  return sql`(${subscriptions.state} = 'DISABLED' or ${subscriptions.state} = 'ACTIVE' and (
    ${subscriptions.destination} -> 'missingCredentials' is not null or ${subscriptions.key} in (
    ${unsignable}
    select subscription from delivery.queue
    where ${isInSet} and (failing_since is not null and ${hasUndelivered}
      or lane = 'SLOW' or circuit ->> 'state' <> 'CLOSED')
    union all
    select subscription from delivery.failure_summary where ${isInSet}
      and ${lastFailureOf(sql`failure_summary.subscription`, restriction)} > ${sql.raw(RECENT_FAILURES_SINCE)})))`;
}

/** The view of a subscription that was just created. */
export function withoutDeliveries(
  subscription: SubscriptionRow,
  queue: SubscriptionView["queue"],
): SubscriptionView {
  const counts = {
    countLimit: MAX_COUNTED_DELIVERIES,
    backlog: 0,
    oldestPending: null,
    failed: 0,
    lastFailure: null,
  };
  return { subscription, queue, failures: null, worker: null, missingKey: null, ...counts };
}

/** Returns a subscription without its health, or undefined if there is none. */
export async function findSubscription(
  db: Database,
  ref: SubscriptionRef,
  signal?: AbortSignal,
): Promise<SubscriptionRow | undefined> {
  const [row] = await ormRead(db, signal).select().from(subscriptions).where(isNamed(ref));
  return row;
}

/** Returns a subscription, or undefined if there is none. */
export async function getSubscription(
  db: Database,
  ref: SubscriptionRef,
  signal?: AbortSignal,
): Promise<SubscriptionView | undefined> {
  const [view] = await selectViews(db, isNamed(ref), ref.restriction, 1, signal);
  return view;
}

/** Lists subscriptions by id, starting after `after`. */
export async function listSubscriptions(
  db: Database,
  { after, limit, ...query }: SubscriptionQuery & { readonly after: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly SubscriptionView[]> {
  const page = await ormRead(db, signal)
    .select({ key: subscriptions.key })
    .from(subscriptions)
    .where(and(matching(query), gt(subscriptions.id, after)))
    // For one owner the order is the same, and this way its index has it.
    .orderBy(...(query.owner === EVERY_TENANT ? [] : [subscriptions.tenant]), subscriptions.id)
    .limit(limit);
  const keys = page.map(({ key }) => key);
  return keys.length === 0
    ? []
    : selectViews(
        db,
        sql`${subscriptions.key} = any(${sql.param(keys)}::int4[])`,
        query.restriction,
        keys.length,
        signal,
      );
}

/** Counts the subscriptions that {@link listSubscriptions} returns on all its pages. */
export async function countSubscriptions(
  db: Database,
  query: SubscriptionQuery,
  signal?: AbortSignal,
): Promise<number> {
  const [row] = await ormRead(db, signal)
    .select({ count: count() })
    .from(subscriptions)
    .where(matching(query));
  return row!.count;
}

/** How many of a tenant's subscriptions need attention, and how many are paused. */
export interface TenantHealth {
  readonly failingSubscriptionCount: number;
  readonly pausedSubscriptionCount: number;
}

/** Returns the health of those of these tenants that have a subscription, as the operator sees it. It reads no other's rows. */
export async function readTenantHealth(
  db: Database,
  tenants: readonly string[],
  signal?: AbortSignal,
): Promise<ReadonlyMap<string, TenantHealth>> {
  const isTheirs = sql`${subscriptions.tenant} = any(${sql.param(tenants)}::text[])`;
  const countIf = (condition: SQL) => sql<number>`(count(*) filter (where ${condition}))::int4`;
  const rows = await ormRead(db, signal)
    .select({
      tenant: subscriptions.tenant,
      failingSubscriptionCount: countIf(needsAttention(isTheirs, { tenant: undefined })),
      pausedSubscriptionCount: countIf(eq(subscriptions.state, "PAUSED")),
    })
    .from(subscriptions)
    .where(and(isTheirs, isNull(subscriptions.deletedAt)))
    .groupBy(subscriptions.tenant);
  return new Map(rows.map(({ tenant, ...health }) => [tenant!, health]));
}

function matching({ text, state, isFailing, ...set }: SubscriptionQuery): SQL | undefined {
  const pattern = `%${text.replaceAll(/[\\%_]/g, "\\$&")}%`;
  const { description, destination } = subscriptions;
  const id = set.owner === EVERY_TENANT ? subscriptions.id : sql`split_part(${subscriptions.id}, '/', -1)`;
  return and(
    isIn(set),
    isNull(subscriptions.deletedAt),
    state && eq(subscriptions.state, state),
    isFailing
      ? needsAttention(set.owner === EVERY_TENANT ? undefined : isIn(set), set.restriction)
      : undefined,
    text === ""
      ? undefined
      : sql`(${id} ilike ${pattern} or ${description} ilike ${pattern} or ${destination} ->> 'url' ilike ${pattern})`,
  );
}

/** @param size how many subscriptions the condition selects. */
async function selectViews(
  db: Database,
  condition: SQL,
  restriction: Restriction,
  size: number,
  signal: AbortSignal | undefined,
): Promise<readonly SubscriptionView[]> {
  const countLimit = Math.floor(
    (restriction.tenant === undefined ? MAX_COUNTED_DELIVERIES : MAX_COUNTED_FOR_TENANT) / size,
  );
  const countIn = (states: SQL) => sql<number>`(select count(*)::int4 from (
    select from delivery.delivery where subscription = ${subscriptions.key} and ${states} limit ${countLimit}) as counted)`;
  const rows = await ormRead(db, signal)
    .select({
      subscription: subscriptions,
      queue: queues,
      failures: failureSummaries,
      worker: sql<string | null>`case when ${queues.leaseUntil} > now() then ${queues.owner} end`,
      missingKey: sql<MissingKey | null>`${sql.raw(restriction.tenant === undefined ? MISSING_KEY : "null")}`,
      backlog: countIn(sql`state in ('PENDING', 'RETRYING')`),
      oldestPending: sql`least(${oldestIn("PENDING")}, ${oldestIn("RETRYING")})`.mapWith(
        deliveries.createdAt,
      ),
      failed: countIn(isFailed(restriction)),
      lastFailure: lastFailureOf(sql`${subscriptions.key}`, restriction).mapWith(deliveries.createdAt),
    })
    .from(subscriptions)
    .innerJoin(queues, eq(queues.id, subscriptions.key))
    .leftJoin(failureSummaries, eq(failureSummaries.subscription, subscriptions.key))
    .where(condition)
    .orderBy(subscriptions.id);
  return rows.map((row) => ({ ...row, countLimit }));
}

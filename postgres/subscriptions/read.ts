import { type SubscriptionState } from "#core/subscriptions/subscription.ts";

import { and, count, eq, gt, isNull, type SQL, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type SubscriptionRow } from "../deliveries/queue.ts";
import { deliveries, failureSummaries, queues, subscriptions } from "../schema/tables/deliveries.ts";

/** A subscription with what is known of its health. */
export interface SubscriptionView {
  readonly subscription: SubscriptionRow;
  readonly queue: typeof queues.$inferSelect;
  readonly failures: typeof failureSummaries.$inferSelect | null;
  /** The worker whose lease is current. */
  readonly worker: string | null;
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
export interface SubscriptionQuery {
  readonly text: string;
  readonly state: SubscriptionState | undefined;
  readonly isFailing: boolean;
}

/** Counting reads one index entry per delivery, so it stops here. The subscriptions of a page share this limit. */
export const MAX_COUNTED_DELIVERIES = 1_000_000;

/** SQL: a failed delivery needs attention for a day. It cannot be dismissed, and is kept much longer. */
export const RECENT_FAILURES_SINCE = "now() - interval '24 h'";

const oldestIn = (state: string): SQL =>
  sql`(select min(created_at) from delivery.delivery where subscription = ${subscriptions.key} and state = ${state})`;

const LAST_FAILURE = sql`(select max(finished_at) from delivery.delivery
  where subscription = ${subscriptions.key} and state = 'FAILED')`;

// Each list is built once. Testing every subscription's deliveries would take an index lookup for each.
const IS_FAILING = sql`(${subscriptions.state} = 'DISABLED' or ${subscriptions.state} = 'ACTIVE' and (
  ${subscriptions.destination} -> 'missingCredentials' is not null or ${subscriptions.key} in (
  select subscription from delivery.queue
  where failing_since is not null or lane = 'SLOW' or circuit ->> 'state' <> 'CLOSED'
  union all
  select subscription from delivery.failure_summary where (
    select max(finished_at) from delivery.delivery where subscription = failure_summary.subscription and state = 'FAILED'
  ) > ${sql.raw(RECENT_FAILURES_SINCE)})))`;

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
  return { subscription, queue, failures: null, worker: null, ...counts };
}

/** Returns the subscription with this id without its health, or undefined if there is none. */
export async function findSubscription(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<SubscriptionRow | undefined> {
  const [row] = await ormRead(db, signal)
    .select()
    .from(subscriptions)
    .where(and(eq(subscriptions.id, id), isNull(subscriptions.deletedAt)));
  return row;
}

/** Returns the subscription with this id, or undefined if there is none. */
export async function getSubscription(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<SubscriptionView | undefined> {
  const [view] = await selectViews(
    db,
    and(eq(subscriptions.id, id), isNull(subscriptions.deletedAt))!,
    1,
    signal,
  );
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
    .orderBy(subscriptions.id)
    .limit(limit);
  const keys = page.map(({ key }) => key);
  return keys.length === 0
    ? []
    : selectViews(db, sql`${subscriptions.key} = any(${sql.param(keys)}::int4[])`, keys.length, signal);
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

function matching({ text, state, isFailing }: SubscriptionQuery): SQL | undefined {
  const pattern = `%${text.replaceAll(/[\\%_]/g, "\\$&")}%`;
  const { id, description, destination } = subscriptions;
  return and(
    isNull(subscriptions.deletedAt),
    state && eq(subscriptions.state, state),
    isFailing ? IS_FAILING : undefined,
    text === ""
      ? undefined
      : sql`(${id} ilike ${pattern} or ${description} ilike ${pattern} or ${destination} ->> 'url' ilike ${pattern})`,
  );
}

/** @param size how many subscriptions the condition selects. */
async function selectViews(
  db: Database,
  condition: SQL,
  size: number,
  signal: AbortSignal | undefined,
): Promise<readonly SubscriptionView[]> {
  const countLimit = Math.floor(MAX_COUNTED_DELIVERIES / size);
  const countIn = (states: SQL) => sql<number>`(select count(*)::int4 from (
    select from delivery.delivery where subscription = ${subscriptions.key} and ${states} limit ${countLimit}) as counted)`;
  const rows = await ormRead(db, signal)
    .select({
      subscription: subscriptions,
      queue: queues,
      failures: failureSummaries,
      worker: sql<string | null>`case when ${queues.leaseUntil} > now() then ${queues.owner} end`,
      backlog: countIn(sql`state in ('PENDING', 'RETRYING')`),
      oldestPending: sql`least(${oldestIn("PENDING")}, ${oldestIn("RETRYING")})`.mapWith(
        deliveries.createdAt,
      ),
      failed: countIn(sql`state = 'FAILED'`),
      lastFailure: sql`${LAST_FAILURE}`.mapWith(deliveries.createdAt),
    })
    .from(subscriptions)
    .innerJoin(queues, eq(queues.id, subscriptions.key))
    .leftJoin(failureSummaries, eq(failureSummaries.subscription, subscriptions.key))
    .where(condition)
    .orderBy(subscriptions.id);
  return rows.map((row) => ({ ...row, countLimit }));
}

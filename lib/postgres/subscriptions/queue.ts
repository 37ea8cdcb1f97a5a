import { eq, type SQL, sql } from "../db/drizzle.ts";
import { prepared } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { CHANGE, IS, unindexed } from "../schema/delivery-states.ts";
import { queues, subscriptions } from "../schema/tables/deliveries.ts";
import { isNamed, type SubscriptionRef } from "./restriction.ts";

/**
 * Planner settings for pools that work on queues. With them, a statement's ORDER BY decides which index it takes, whatever the
 * statistics say. See docs/internals/decisions/delivery-plans.md.
 */
export const QUEUE_SETTINGS: Readonly<Record<string, string>> = {
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  enable_sort: "off",
  enable_incremental_sort: "off",
  jit: "off",
};

/** A row of the subscription table. */
export type SubscriptionRow = typeof subscriptions.$inferSelect;

/** A transaction that holds a subscription's queue lock, which every change to its existing deliveries needs. */
export interface QueueLock {
  readonly tx: Tx;
  /** As of the lock. It may be deleted. */
  readonly subscription: Pick<SubscriptionRow, "key" | "id" | "retry" | "destination">;
}

/** A {@link QueueLock} with the whole rows of the subscription and its queue. */
export interface LockedQueue extends QueueLock {
  readonly subscription: SubscriptionRow;
  readonly queue: typeof queues.$inferSelect;
}

const [KEY, ID, TENANT] = [
  sql`${sql.placeholder("key")}`,
  sql`${sql.placeholder("id")}`,
  sql`${sql.placeholder("tenant")}`,
];
const keyOfName = (tenant?: SQL): SQL =>
  sql`(select ${subscriptions.key} from ${subscriptions} where ${isNamed({ id: ID, restriction: { tenant } })})`;
const locking = (name: string, key: SQL) =>
  prepared(name, (db) => db.select().from(queues).where(eq(queues.id, key)).for("no key update"));

const lockByKey = locking("queues.lock", KEY);
const lockByName = locking("queues.lock-named", keyOfName());
const lockForTenant = locking("queues.lock-for-tenant", keyOfName(TENANT));
const readSubscription = prepared("queues.subscription", (db) =>
  db.select().from(subscriptions).where(eq(subscriptions.key, KEY)),
);

/** Takes the queue lock and blocks handovers until `tx` ends. Returns undefined if the subscription's rows have been removed. */
export async function lockQueue(tx: Tx, key: number): Promise<LockedQueue | undefined> {
  return withSubscription(tx, await lockByKey(tx, { key }));
}

/** Like {@link lockQueue}, for a subscription that a request names. */
export async function lockNamedQueue(
  tx: Tx,
  { id, restriction: { tenant } }: SubscriptionRef,
): Promise<LockedQueue | undefined> {
  const lock = tenant === undefined ? lockByName : lockForTenant;
  return withSubscription(tx, await lock(tx, { id, tenant }));
}

async function withSubscription(
  tx: Tx,
  [queue]: readonly LockedQueue["queue"][],
): Promise<LockedQueue | undefined> {
  if (queue === undefined) return undefined;
  // A separate statement, because a join would return the subscription as it was before the wait for the lock.
  const [subscription] = await readSubscription(tx, { key: queue.id });
  if (subscription?.destination.kind === "pull") await blockHandovers(tx, queue.id);
  return subscription && { tx, subscription, queue };
}

/** SQL: the first key of the advisory lock that handovers share. The second is the subscription's key. */
export const HANDOVER_LOCK = "hashtext('weir.handovers')";

/** Waits for a queue's running handovers, and prevents further handovers until `tx` ends. */
export async function blockHandovers(tx: Tx, key: number): Promise<void> {
  await tx.query({ text: `select pg_advisory_xact_lock(${HANDOVER_LOCK}, $1)`, values: [key] });
}

/** Runs `work` in a transaction with the queue lock. Returns undefined if the subscription's rows have been removed. */
export function withQueue<T>(
  db: Database,
  key: number,
  work: (locked: LockedQueue) => Promise<T>,
): Promise<T | undefined> {
  return transaction(db, async (tx) => {
    const locked = await lockQueue(tx, key);
    return locked && work(locked);
  });
}

/** Keeps the statement well below its timeout. The others keep their schedule. */
export const MAX_RETRIED_AT_ONCE = 50_000;

const EARLIEST = "greatest(now(), (select spent_until from admin.tenant_budget where tenant = $2))";

/**
 * SQL: the retry of the row `delivery` comes after `time`. For an overdue delivery, that is the next look for its follow-up. A
 * postponed delivery is due at its `not_before`.
 */
export function waitsForRetry(time: string): string {
  return `due_at > ${time} and ${IS.waiting} and (delivery.state = 'RETRYING' or ${IS.overdue})
    and due_at is distinct from not_before`;
}

const retriesAfter = (time: string): string =>
  `select id from delivery.delivery where subscription = $1 and ${waitsForRetry(time)}`;

const ALL_RETRIES = `${retriesAfter(EARLIEST)} order by due_at desc limit $3::int4 + 1`;
const LISTED_RETRIES = `select id from delivery.delivery
  where id = any($4::int8[]) and ${unindexed(`subscription = $1 and ${waitsForRetry(EARLIEST)}`)}`;

const retrying = (found: string): string => `
with found as (select array(${found}) as ids),
  changed as (${CHANGE.bringForward("(select ids[:$3] from found)::int8[]", EARLIEST)} returning 1)
select (select count(*)::int4 from changed) as count, cardinality(ids) > $3 as truncated, ${EARLIEST} > now() as "isOverBudget"
from found`;

/** What {@link retryAllNow} did. */
export interface RetryResult {
  readonly count: number;
  /** More deliveries wait for a retry than the limit. */
  readonly truncated: boolean;
  /** The subscription's tenant has overspent, so the retries become due only when its budget allows. */
  readonly isOverBudget: boolean;
}

/** Makes the deliveries that wait for a retry due now, up to `limit` of them. Scheduled deliveries keep their times. */
export async function retryAllNow(
  { tx, subscription }: LockedQueue,
  limit: number = MAX_RETRIED_AT_ONCE,
): Promise<RetryResult> {
  const values = [subscription.key, subscription.tenant, limit];
  return (await tx.query<RetryResult>({ text: retrying(ALL_RETRIES), values })).rows[0]!;
}

/** Like {@link retryAllNow}, but only among these deliveries. */
export async function retryListedNow(
  { tx, subscription }: LockedQueue,
  ids: readonly bigint[],
): Promise<RetryResult> {
  const values = [subscription.key, subscription.tenant, MAX_RETRIED_AT_ONCE, ids];
  return (await tx.query<RetryResult>({ text: retrying(LISTED_RETRIES), values })).rows[0]!;
}

/** Whether the subscription with this key has a delivery that waits for the time of its retry. */
export async function hasWaitingRetries(db: Database, key: number): Promise<boolean> {
  return (await db.pool.query(`${retriesAfter("now()")} order by due_at limit 1`, [key])).rowCount === 1;
}

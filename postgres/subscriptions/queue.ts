import { eq, type SQL, sql } from "../db/drizzle.ts";
import { prepared } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { CHANGE, IS } from "../schema/delivery-states.ts";
import { queues, subscriptions } from "../schema/tables/deliveries.ts";
import { isNamed, type SubscriptionRef } from "./restriction.ts";

/**
 * Planner settings for pools that work on queues. A backlog grows faster than statistics are refreshed, and a plan that
 * sorts or scans it to find its first rows would slow down with every waiting delivery.
 */
export const QUEUE_SETTINGS: Readonly<Record<string, string>> = {
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  enable_sort: "off",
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

/** Takes the queue lock until `tx` ends. Returns undefined if the subscription's rows have been removed. */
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
  return subscription && { tx, subscription, queue };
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
const MAX_RETRIED_AT_ONCE = 50_000;

const EARLIEST = "greatest(now(), (select spent_until from admin.tenant_budget where tenant = $2))";

const RETRY_ALL = CHANGE.bringForward(
  `array(
  select id from delivery.delivery where subscription = $1 and due_at > ${EARLIEST} and ${IS.waiting} and state = 'RETRYING'
    and due_at is distinct from not_before
  order by due_at desc limit ${MAX_RETRIED_AT_ONCE})`,
  EARLIEST,
);

/**
 * Makes the deliveries that wait for a retry due now, up to {@link MAX_RETRIED_AT_ONCE} of them. Those of a tenant that
 * has overspent become due when its budget allows.
 */
export async function retryAllNow({ tx, subscription }: LockedQueue): Promise<void> {
  await tx.query({ text: RETRY_ALL, values: [subscription.key, subscription.tenant] });
}

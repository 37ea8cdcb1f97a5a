import { type DeliveryState, TYPE_NOT_PUBLIC } from "#core/deliveries/delivery.ts";
import { type DeliveryPeriods } from "#core/retention/delivery-periods.ts";

import {
  and,
  eq,
  exists,
  gt,
  inArray,
  isNotNull,
  isNull,
  lt,
  lte,
  notExists,
  or,
  type SQL,
  sql,
} from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import {
  attemptCounts,
  attempts,
  deliveries,
  deliveryWorkers,
  purged,
  queues,
  removals,
  subscriptions,
} from "../schema/tables/deliveries.ts";
import { extendByHolds, findHold } from "../restores/hold.ts";
import { CHANGE, IS, IS_LEASE_EXPIRED, unindexed } from "../schema/delivery-states.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { IS_IN_RANGE, QUEUE_RANGES } from "../schema/queue-starts.ts";
import { IS_UNFINISHED, isKeyFreeSince, OWN_START } from "../subscriptions/backlog.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { type EventSource } from "./due.ts";
import { expire } from "./expiry.ts";
import { queuesWithPrivateTypes } from "./private-types.ts";
import { expireLeases } from "./pull/leases.ts";
import { QUEUE_FRONTS } from "./push/leases.ts";
import { type LockedQueue, withQueue } from "../subscriptions/queue.ts";
import { finish, QUEUED_DELIVERY } from "./transitions.ts";
import { wakeQueues } from "../subscriptions/wakeups.ts";

/** How long deliveries are kept, in milliseconds. */
export interface DeliveryRetention extends DeliveryPeriods {
  /** Also applies to coalesced deliveries. */
  readonly deliveredMs: number;
}

const BATCH = 1_000;
const RETENTION_PAGE = 5_000;

/** Some of a subscription's deliveries, and the order of the index that finds them. */
interface Search {
  readonly condition?: SQL | undefined;
  readonly order: SQL;
}

const inBacklogIndex = (condition: string): Search => ({
  condition: sql.raw(condition),
  order: sql.raw(OWN_START),
});
const UNFINISHED = inBacklogIndex(IS_UNFINISHED);
const ALL: Search = { order: sql`${deliveries.state}, ${deliveries.createdAt}` };

const WITH_EXPIRED_LEASES = `
with recursive ${QUEUE_RANGES}
select key from queue_range, lateral (
  select distinct on (subscription) subscription as key from delivery.delivery where ${IS_IN_RANGE} and ${IS_LEASE_EXPIRED}
  order by subscription, due_at) as expired`;

/** Records expired pull leases, even if nobody pulls any more. */
export async function expirePullLeases(db: Database, store: EventSource, signal: AbortSignal): Promise<void> {
  const { rows } = await db.pool.query<{ key: number }>(WITH_EXPIRED_LEASES);
  await drain(db, rows, (locked) => expireLeases(locked, store), signal);
}

const queuedInFuture = (key: string): string => `
select id from delivery.delivery
where subscription = ${key} and state = 'PENDING' and created_at > now() + interval '1 s' and ${unindexed("queued_at > now() + interval '1 s'")}
order by created_at, id`;

/** After the database's clock has been set back, makes the deliveries due that were queued at what is now the future. */
export async function correctQueueTimes(db: Database, signal: AbortSignal): Promise<void> {
  const { rows } = await db.pool.query<{ key: number }>({
    name: "deliveries.queued-in-future",
    text: `with recursive ${QUEUE_FRONTS}
      select subscription as key from front, lateral (${queuedInFuture("front.subscription")} limit 1) as first`,
  });
  const text = CHANGE.correctQueueTime(`array(${queuedInFuture("$1")} limit ${BATCH})`);
  const correct = async ({ tx, subscription }: LockedQueue): Promise<number> =>
    (await tx.query({ text, values: [subscription.key] })).rowCount ?? 0;
  await drain(db, rows, correct, signal);
}

/** Cancels the unfinished deliveries of deleted subscriptions. */
export async function cancelDeleted(db: Database, signal: AbortSignal): Promise<void> {
  const found = await subscriptionsWith(db, UNFINISHED, isNotNull(subscriptions.deletedAt));
  await drain(db, found, cancelBatch, signal);
}

async function cancelBatch(locked: LockedQueue): Promise<number> {
  const unfinished = await selectBatch(locked, UNFINISHED);
  return finish(locked, unfinished, { state: "CANCELLED", failureReason: "SUBSCRIPTION_DELETED" });
}

/** Removes the subscriptions of deleted tenants, with their deliveries, attempts, recoveries and statistics. */
export async function removeDeletedTenants(db: Database, signal: AbortSignal): Promise<void> {
  const found = await orm(db.pool).select({ key: removals.subscription }).from(removals);
  await drain(db, found, removeBatch, signal);
}

async function removeBatch(locked: LockedQueue): Promise<number> {
  const { tx, subscription } = locked;
  // This ends any lease, whose owner could otherwise record attempts after their deliveries are gone.
  await orm(tx)
    .update(queues)
    .set({ epoch: locked.queue.epoch + 1n })
    .where(eq(queues.id, subscription.key));
  // Cancelling comes first, because the delivery topics report it.
  if ((await cancelBatch(locked)) === BATCH || (await purge(locked, ALL)) === BATCH) return BATCH;
  await orm(tx).delete(attemptCounts).where(eq(attemptCounts.subscription, subscription.key));
  return removeSubscription(locked);
}

/** Cancels tenants' unfinished deliveries of event types that are no longer public. */
export async function cancelPrivate(db: Database, signal: AbortSignal): Promise<void> {
  const hidden = inBacklogIndex(`${IS_UNFINISHED} and ${IS_PRIVATE}`);
  const cancel = async (locked: LockedQueue): Promise<number> =>
    finish(locked, await selectBatch(locked, hidden), TYPE_NOT_PUBLIC);
  await drain(db, await queuesWithPrivateTypes(db), cancel, signal);
}

/**
 * Fails deliveries that have waited too long, and removes old finished ones, deleted subscriptions and dead workers. One
 * call covers {@link RETENTION_PAGE} subscriptions, so that its cost does not grow with their number. It does nothing during
 * the hold after a restore, and time on hold does not count as waiting.
 *
 * @param after what the last call returned.
 */
export async function applyRetention(
  db: Database,
  store: EventSource,
  retention: DeliveryRetention,
  signal: AbortSignal,
  after = 0,
): Promise<number> {
  if ((await findHold(db.pool)) !== undefined) return after;
  const [last] = await orm(db.pool)
    .select({ key: subscriptions.key })
    .from(subscriptions)
    .where(gt(subscriptions.key, after))
    .orderBy(subscriptions.key)
    .offset(RETENTION_PAGE - 1)
    .limit(1);
  const inPage = and(gt(subscriptions.key, after), last && lte(subscriptions.key, last.key));
  const cutoff = `now() - ${await extendByHolds(db, retention.expiryMs)} * interval '1 ms'`;
  // An overdue delivery stays until it is followed up or dismissed.
  const mayExpire = and(inPage, sql.raw(`not ${EXPECTS_FOLLOW_UPS}`));
  const found = await subscriptionsWith(db, inBacklogIndex(isUnfinishedSince(cutoff)), mayExpire);
  await drain(db, found, expireInBatches(store, cutoff), signal);

  for (const old of [
    olderThan("DELIVERED", retention.deliveredMs),
    olderThan("COALESCED", retention.deliveredMs),
    olderThan("FAILED", retention.failedMs),
    olderThan("CANCELLED", retention.failedMs),
  ])
    await drain(db, await subscriptionsWith(db, old, inPage), (locked) => purge(locked, old), signal);

  const unused = await orm(db.pool)
    .select({ key: subscriptions.key })
    .from(subscriptions)
    .where(and(isNotNull(subscriptions.deletedAt), notExists(deliveriesOfSubscription(db, ALL))));
  await drain(db, unused, removeSubscription, signal);
  await orm(db.pool)
    .delete(deliveryWorkers)
    .where(lt(deliveryWorkers.aliveUntil, sql`now()`));
  return last?.key ?? 0;
}

const isUnfinishedSince = (cutoff: string): string =>
  `${IS_UNFINISHED} and ${OWN_START} < ${cutoff} and queued_at < ${cutoff} and not ${IS.leased}`;

const BACKLOG_ORDER = sql.raw(`${OWN_START}, created_at`);

/**
 * Returns a step for {@link drain} that fails the deliveries that have been in the backlog since before `cutoff`. Those that waited
 * behind a scheduled one stay, so each batch starts where the last one of its queue ended.
 */
function expireInBatches(store: EventSource, cutoff: string): (locked: LockedQueue) => Promise<number> {
  const remaining = new Map<number, SQL>();
  return async (locked) => {
    const { key } = locked.subscription;
    const batch = await orm(locked.tx)
      .select({
        ...QUEUED_DELIVERY,
        createdAt: deliveries.createdAt,
        start: sql.raw(OWN_START).mapWith(deliveries.createdAt),
      })
      .from(deliveries)
      .where(and(eq(deliveries.subscription, key), sql.raw(isUnfinishedSince(cutoff)), remaining.get(key)))
      // The next batch would skip a tie. Ties are limited, because only deliveries of one transaction have the same created_at.
      .orderBy(sql`${BACKLOG_ORDER} fetch first ${sql.raw(String(BATCH))} rows with ties`);
    const last = batch.at(-1);
    if (last === undefined) return 0;
    const times = [last.start, last.createdAt].map((time) => sql.param(time, deliveries.createdAt));
    remaining.set(key, sql`(${BACKLOG_ORDER}) > ${times}`);
    // One search for each key, because each search passes all that earlier batches have expired of its key.
    const { rows } = await locked.tx.query<{ order_key: string }>({
      text: `select order_key from (select $1::int4 as subscription, unnest($2::int8[]) as order_key) as delivery
        where not ${isKeyFreeSince(cutoff)}`,
      values: [key, [...new Set(batch.flatMap(({ orderKey }) => orderKey ?? []))]],
    });
    const held = new Set<bigint | null>(rows.map((row) => BigInt(row.order_key)));
    const expired = batch.filter(({ orderKey }) => !held.has(orderKey));
    await expire(locked, store, expired);
    return Math.min(batch.length, BATCH);
  };
}

/** No delivery ends before its creation, so the condition on created_at changes nothing but lets the index serve. */
function olderThan(state: DeliveryState, ms: number): Search {
  const cutoff = sql`now() - ${ms} * interval '1 ms'`;
  const condition = and(
    eq(deliveries.state, state),
    lt(deliveries.createdAt, cutoff),
    lt(deliveries.finishedAt, cutoff),
  );
  return { ...ALL, condition };
}

function deliveriesOfSubscription(db: Database, { condition, order }: Search) {
  // OFFSET keeps the planner from turning the lookup for each subscription into a join that reads every delivery.
  return sql`(${orm(db.pool)
    .select({ id: deliveries.id })
    .from(deliveries)
    .where(and(eq(deliveries.subscription, subscriptions.key), condition))
    .orderBy(order)} offset 0)`;
}

function subscriptionsWith(db: Database, search: Search, subscription?: SQL) {
  return orm(db.pool)
    .select({ key: subscriptions.key })
    .from(subscriptions)
    .where(and(subscription, exists(deliveriesOfSubscription(db, search))));
}

function selectBatch({ tx, subscription }: LockedQueue, { condition, order }: Search) {
  return orm(tx)
    .select({ ...QUEUED_DELIVERY, storedAt: deliveries.storedAt })
    .from(deliveries)
    .where(and(eq(deliveries.subscription, subscription.key), condition))
    .orderBy(order)
    .limit(BATCH);
}

/** Runs one transaction for each subscription in turn, until each has less than a batch of work left. */
async function drain(
  db: Database,
  found: readonly { readonly key: number }[],
  step: (locked: LockedQueue) => Promise<number>,
  signal: AbortSignal,
): Promise<void> {
  const keys = found.map(({ key }) => key);
  for (let key = keys.shift(); key !== undefined && !signal.aborted; key = keys.shift()) {
    if ((await withQueue(db, key, step)) === BATCH) keys.push(key);
    wakeQueues(db, [key]);
  }
}

/** A trigger records those that did not succeed in delivery.unsuccessful. */
async function purge(locked: LockedQueue, search: Search): Promise<number> {
  const old = await selectBatch(locked, search);
  if (old.length === 0) return 0;
  const ids = old.map(({ id }) => id);
  const newest = old.reduce((latest, { storedAt }) => (storedAt > latest ? storedAt : latest), 0n);
  const db = orm(locked.tx);
  await db.delete(attempts).where(inArray(attempts.delivery, ids));
  await db.delete(deliveries).where(inArray(deliveries.id, ids));
  await db
    .update(queues)
    .set({ purgedUntil: newest })
    .where(
      and(eq(queues.id, locked.queue.id), or(isNull(queues.purgedUntil), lt(queues.purgedUntil, newest))),
    );
  return old.length;
}

async function removeSubscription({ tx, subscription: { key } }: LockedQueue): Promise<number> {
  const { rowCount } = await tx.query({
    text: `delete from delivery.unsuccessful where ctid = any(array(
      select ctid from delivery.unsuccessful where subscription = $1 limit ${BATCH}))`,
    values: [key],
  });
  if (rowCount === BATCH) return BATCH;
  await orm(tx).delete(purged).where(eq(purged.subscription, key));
  await orm(tx).delete(queues).where(eq(queues.id, key));
  await orm(tx).delete(subscriptions).where(eq(subscriptions.key, key));
  return 1;
}

import { type Circuit } from "#core/deliveries/circuit.ts";
import { type Lane } from "#core/deliveries/lane.ts";

import { and, count, eq, exists, gt, isNull, lte, notInArray, sql } from "../db/drizzle.ts";
import { createLeases, fromNow, type Lease } from "../db/lease.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { deliveries, deliveryWorkers, queues, subscriptions } from "../schema/tables/deliveries.ts";
import { disableSubscription } from "../subscriptions/store.ts";
import { addSubscriptionEvent } from "./notices.ts";
import { type SubscriptionRow, withQueue } from "./queue.ts";
import { applyUpdates, type DeliveryUpdate } from "./transitions.ts";

// A worker leases a whole webhook subscription, so its in-flight count, rate and circuit are local to that worker.

/** A worker's lease on a subscription. Its id is the subscription's key. */
export type QueueLease = Lease<number>;

const leases = createLeases(queues);

const IS_ACTIVE_WEBHOOK = and(
  isNull(subscriptions.deletedAt),
  eq(subscriptions.state, "ACTIVE"),
  sql`${subscriptions.destination} ->> 'kind' = 'webhook'`,
);

/** Announces that a worker is alive and renews its leases. Returns the leases that it still holds. */
export async function heartbeat(
  db: Database,
  worker: string,
  leaseMs: number,
): Promise<readonly QueueLease[]> {
  const aliveUntil = fromNow(leaseMs);
  await orm(db.probes)
    .insert(deliveryWorkers)
    .values({ name: worker, aliveUntil })
    .onConflictDoUpdate({ target: deliveryWorkers.name, set: { aliveUntil } });
  return leases.renewAll(db.pool, worker, leaseMs).returning({ id: queues.id, epoch: queues.epoch });
}

/** Removes a stopping worker, so that the others take its share at once. */
export async function signOff(db: Database, worker: string): Promise<void> {
  await orm(db.pool).delete(deliveryWorkers).where(eq(deliveryWorkers.name, worker));
}

/** The number of live workers that have the deliver role. */
export async function countDeliveryWorkers(db: Database): Promise<number> {
  const [row] = await orm(db.pool)
    .select({ count: count() })
    .from(deliveryWorkers)
    .where(gt(deliveryWorkers.aliveUntil, sql`now()`));
  return row!.count;
}

/** An active webhook subscription, as a worker's poll sees it. */
export interface ActiveWebhook {
  readonly key: number;
  readonly revision: number;
  /** The worker holds its lease, and a delivery is due. */
  readonly hasDue: boolean;
}

/** Lists all active webhook subscriptions. */
export function listActiveWebhooks(db: Database, worker: string): Promise<readonly ActiveWebhook[]> {
  const due = orm(db.pool)
    .select({ id: deliveries.id })
    .from(deliveries)
    .where(and(eq(deliveries.subscription, subscriptions.key), lte(deliveries.dueAt, sql`now()`)));
  return orm(db.pool)
    .select({
      key: subscriptions.key,
      revision: subscriptions.revision,
      hasDue: sql<boolean>`${queues.owner} is not distinct from ${worker} and ${exists(sql`(${due} offset 0)`)}`,
    })
    .from(subscriptions)
    .innerJoin(queues, eq(queues.id, subscriptions.key))
    .where(IS_ACTIVE_WEBHOOK);
}

/** Leases up to `limit` active webhook subscriptions that no worker holds, apart from those in `except`. */
export function claimWebhooks(
  db: Database,
  options: { readonly owner: string; readonly leaseMs: number; readonly limit: number },
  except: readonly number[],
): Promise<readonly QueueLease[]> {
  const active = orm(db.pool).select({ key: subscriptions.key }).from(subscriptions).where(IS_ACTIVE_WEBHOOK);
  const where = and(sql`${queues.id} in ${active}`, notInArray(queues.id, [...except]));
  return leases
    .claim(db.pool, { ...options, where, reclaimOwn: true })
    .returning({ id: queues.id, epoch: queues.epoch });
}

/** Gives up leases, so that another worker can claim them at once. */
export async function releaseWebhooks(db: Database, held: readonly QueueLease[]): Promise<void> {
  await leases.release(db.pool, held);
}

/** A subscription with the state that its dispatcher keeps. */
export interface DispatchState {
  readonly subscription: SubscriptionRow;
  readonly circuit: Circuit | null;
  readonly lane: Lane;
}

/** Reads what a dispatcher starts from. Returns undefined if the lease is lost. */
export async function readDispatchState(db: Database, lease: QueueLease): Promise<DispatchState | undefined> {
  const [row] = await orm(db.pool)
    .select({ subscription: subscriptions, circuit: queues.circuit, lane: queues.lane })
    .from(queues)
    .innerJoin(subscriptions, eq(subscriptions.key, queues.id))
    .where(leases.held(lease));
  return row;
}

/** What a dispatcher has to record. */
export interface DispatchReport {
  readonly updates: readonly DeliveryUpdate[];
  /** The revision under which the rest was observed. It is ignored if the subscription has changed since. */
  readonly revision: number;
  readonly circuit: Circuit;
  readonly lane: Lane;
  /** The last failure, if the circuit is not closed. */
  readonly failure?: string | undefined;
  /** Why the subscription must be disabled, if it must. */
  readonly disable?: string | undefined;
}

/** Records attempts and health. It is safe to repeat. Returns false, and writes nothing, if the lease is lost. */
export async function recordDispatch(
  db: Database,
  lease: QueueLease,
  report: DispatchReport,
): Promise<boolean> {
  const isRecorded = await withQueue(db, lease.id, async (locked) => {
    const { tx, subscription, queue } = locked;
    if (queue.epoch !== lease.epoch || queue.owner === null) return false;
    await applyUpdates(locked, report.updates);
    if (subscription.revision !== report.revision) return true;

    const { circuit, lane } = report;
    await orm(tx).update(queues).set({ circuit, lane }).where(eq(queues.id, lease.id));
    if (circuit.state !== "CLOSED" && (queue.circuit?.state ?? "CLOSED") === "CLOSED") {
      const reason = report.failure ?? "";
      await addSubscriptionEvent(tx, { kind: "circuit_opened", subscription: subscription.id, reason });
    }
    if (report.disable !== undefined) await disableSubscription(locked, report.disable);
    return true;
  });
  return isRecorded === true;
}

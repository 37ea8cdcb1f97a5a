import { REPORT_INTERVAL_MS } from "#core/deliveries/failure-summary.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type RecordedDispatch } from "#postgres/deliveries/push/dispatch.ts";
import { addSubscriptionEvent } from "#postgres/subscriptions/notices.ts";
import { type LockedQueue, lockQueue, withQueue } from "#postgres/subscriptions/queue.ts";
import {
  deleteFailures,
  findUnannounced,
  markAnnounced,
  takeRecovery,
  takeUnreported,
} from "#postgres/subscriptions/failures.ts";
import { disableSubscription } from "#postgres/subscriptions/store.ts";

// Decides when to publish the events that say that a subscription has a problem or has recovered.

const MAX_AT_ONCE = 100;

/**
 * Announces a circuit that has opened, and disables the subscription if it must be, in the transaction that recorded its
 * health. A circuit that opens again before the subscription has recovered is the same problem, and is not announced again.
 *
 * @returns the subscription's revision.
 */
export async function reactToHealth(tx: Tx, { subscription, health }: RecordedDispatch): Promise<number> {
  const { key, id, revision, circuit: before } = subscription;
  if (health === undefined) return revision;
  const announce = async (kind: "circuit_opened" | "disabled", reason: string): Promise<void> => {
    if (await markAnnounced(tx, key, { isCircuit: kind === "circuit_opened" }))
      await addSubscriptionEvent(tx, { kind, subscription: id, reason });
  };
  if (health.circuit.state !== "CLOSED" && (before?.state ?? "CLOSED") === "CLOSED")
    await announce("circuit_opened", health.failure ?? "");
  if (health.disable === undefined) return revision;
  await disableSubscription((await lockQueue(tx, key))!, health.disable);
  await announce("disabled", health.disable);
  return revision + 1;
}

/** Queues a batch of the delivery_failed and recovered events that are due. Returns whether more may be due. */
export async function announceDue(db: Database): Promise<boolean> {
  const keys = await findUnannounced(db, MAX_AT_ONCE);
  for (const key of keys) await withQueue(db, key, announceFailuresOrRecovery);
  return keys.length === MAX_AT_ONCE;
}

async function announceFailuresOrRecovery(locked: LockedQueue): Promise<void> {
  const { id: subscription, deletedAt } = locked.subscription;
  if (deletedAt !== null) return deleteFailures(locked);
  const failures = await takeUnreported(locked, REPORT_INTERVAL_MS);
  if (failures !== undefined)
    await addSubscriptionEvent(locked.tx, { kind: "delivery_failed", subscription, ...failures });
  else if (await takeRecovery(locked))
    await addSubscriptionEvent(locked.tx, {
      kind: "recovered",
      subscription,
      reason: "Deliveries succeed again.",
    });
}

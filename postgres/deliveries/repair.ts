import { and, eq, isNotNull, isNull, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { finish, QUEUED_DELIVERY, requeue } from "./transitions.ts";

/** Queues a finished delivery again, or makes a waiting one due now. Returns false if it is a tenant's, of a private type. */
export async function retryDelivery(locked: LockedQueue, id: bigint): Promise<boolean> {
  const text = `select from delivery.delivery where id = $1 and ${IS_PRIVATE}`;
  if ((await locked.tx.query({ text, values: [id] })).rowCount === 1) return false;
  if ((await requeue(locked, [id])) === 1) return true;
  const { subscription, dueAt, leasedAt } = deliveries;
  await orm(locked.tx)
    .update(deliveries)
    .set({ dueAt: sql`least(${dueAt}, now())` })
    .where(
      and(
        eq(deliveries.id, id),
        eq(subscription, locked.subscription.key),
        isNotNull(dueAt),
        isNull(leasedAt),
      ),
    );
  return true;
}

/** Cancels a delivery, unless it is finished. */
export async function cancelDelivery(locked: LockedQueue, id: bigint): Promise<void> {
  const found = await orm(locked.tx)
    .select(QUEUED_DELIVERY)
    .from(deliveries)
    .where(and(eq(deliveries.id, id), eq(deliveries.subscription, locked.subscription.key)));
  await finish(locked, found, { state: "CANCELLED", failureReason: "CANCELLED" });
}

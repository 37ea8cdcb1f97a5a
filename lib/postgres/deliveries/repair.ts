import { CANCELLED } from "#core/deliveries/delivery.ts";

import { and, eq, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { CHANGE, IS, unindexed } from "../schema/delivery-states.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { finish, QUEUED_DELIVERY, requeue } from "./transitions.ts";

const NAMED = `array(select id from delivery.delivery where id = $1 and ${unindexed("subscription = $2")})`;

/**
 * Queues a finished delivery again, makes a waiting one due now even if it is scheduled, or undoes the cancellation of a leased
 * one. Returns false if it is a tenant's, of a private type.
 */
export async function retryDelivery(locked: LockedQueue, id: bigint): Promise<boolean> {
  const text = `select from delivery.delivery where id = $1 and ${IS_PRIVATE}`;
  if ((await locked.tx.query({ text, values: [id] })).rowCount === 1) return false;
  const values = [id, locked.subscription.key];
  // An expectation's schedule is its deadline, and an event must not become overdue before that.
  if (locked.subscription.destination.kind !== "follow-up")
    locked.tx.defer({ text: CHANGE.cancelSchedule(NAMED), values });
  locked.tx.defer({ text: CHANGE.retryCancelling(NAMED), values });
  if ((await requeue(locked, [id])) === 0)
    locked.tx.defer({ text: CHANGE.bringForward(NAMED, "now()"), values });
  return true;
}

/** Cancels a delivery, unless it is finished. */
export async function cancelDelivery(locked: LockedQueue, id: bigint): Promise<void> {
  const found = await orm(locked.tx)
    .select(QUEUED_DELIVERY)
    .from(deliveries)
    .where(and(eq(deliveries.id, id), sql.raw(unindexed(`subscription = ${locked.subscription.key}`))));
  await finish(locked, found, CANCELLED);
}

/**
 * Cancels those of these deliveries that are unfinished and were not retried after a time, and returns how many. A leased one
 * is cancelled when its lease ends without an acknowledgement.
 */
export async function cancelUnlessRetried(
  locked: LockedQueue,
  ids: readonly bigint[],
  time: bigint,
): Promise<number> {
  const { queuedAt, storedAt, finishedAt } = deliveries;
  // The CASE leaves the planner no index but the primary key.
  const mayCancel = sql`case when ${finishedAt} is null then ${queuedAt} end <= greatest(${sql.param(time, queuedAt)}, ${storedAt})`;
  const rows = await orm(locked.tx)
    .select({ ...QUEUED_DELIVERY, isLeased: sql<boolean>`${sql.raw(IS.leased)}` })
    .from(deliveries)
    .where(sql`${deliveries.id} = any(${sql.param(ids)}) and ${mayCancel}`);
  const leased = rows.flatMap(({ id, isLeased }) => (isLeased ? id : []));
  if (leased.length > 0)
    await locked.tx.query({ text: CHANGE.beginCancelling("$1::int8[]"), values: [leased] });
  const waiting = rows.filter(({ isLeased }) => !isLeased);
  return leased.length + (await finish(locked, waiting, CANCELLED));
}

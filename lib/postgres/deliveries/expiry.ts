import { EXPIRED } from "#core/deliveries/delivery.ts";

import { sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { IS, unindexed } from "../schema/delivery-states.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { type QueueLock, withQueue } from "../subscriptions/queue.ts";
import { wakeQueues } from "../subscriptions/wakeups.ts";
import { type EventSource } from "./due.ts";
import { markUserEvents } from "./failures.ts";
import { HAS_MAX_AGE, QUEUE_FRONTS } from "./push/leases.ts";
import { applyUpdates, endWithoutAttempt, QUEUED_DELIVERY } from "./transitions.ts";
import { type DeliveryUpdate, type QueuedDelivery } from "./updates.ts";

// `checkEligibility` expires a delivery that is too old when a read of the queue reaches it. This file
// expires those that no read reaches, for example because their subscription is paused.

/** How many deliveries one search for those that are too old finds at most. */
export const EXPIRY_BATCH = 1_000;
/**
 * The longest that expiry waits for a request in flight. Weir promises to fail a delivery within a minute of
 * its maximum age, and that minute must also cover RECORDING_MS and the 5 s between passes.
 */
const MAX_REQUEST_MS = 45_000;
const RECORDING_MS = 2_000;
/** Passes overlap by this much, which covers the wait for requests, and transactions that commit late. */
const OVERLAP_MS = 120_000;

/** What widens a search for the deliveries that are too old. */
interface Search {
  /** Set by a pass over all subscriptions. */
  readonly sinceLastPassMs?: number;
  /** Order keys that have no request in flight. */
  readonly idleKeys?: readonly bigint[];
}

// Selects a batch of the deliveries that are too old. While a worker has leased the queue, a request that
// began in time may still succeed, so the cutoff adds the request's timeout to the maximum age.
//
// The branches of the union find:
// 1. Deliveries whose `age_from` is before the cutoff, and those of idle keys that have passed the maximum age itself.
// 2. Ordered deliveries that will be too old when they are next due, because the maximum age was lowered. Only a pass
//    searches them, and only if the subscription has changed, or a recovery has run, in the `span` since the last pass.
const tooOld = (key: string, { sinceLastPassMs, idleKeys = [] }: Search): string => `
select old.id from (
  select key, ordered, max_age, updated_at > now() - span or exists (
      select from delivery.recovery where recovery.subscription = key and recovery.updated_at > now() - span) as has_changed,
    statement_timestamp() - max_age - interval '1 ms' * case when lease_until > now()
      then least((destination ->> 'timeoutMs')::float8, ${MAX_REQUEST_MS}) + ${RECORDING_MS} else 0 end as cutoff
  from delivery.subscription join delivery.queue on queue.subscription = key, lateral (
    select (${Math.ceil(sinceLastPassMs ?? 0)} + ${OVERLAP_MS}) * interval '1 ms' as span,
      (retry ->> 'maxAgeMs')::float8 * interval '1 ms' as max_age
  ) as times
  where key = ${key} and ${HAS_MAX_AGE} offset 0
) as limits, lateral (
  (select id from delivery.delivery
    where subscription = key and finished_at is null and not ${IS.leased}
      and age_from < ${idleKeys.length === 0 ? "cutoff" : "statement_timestamp() - max_age"}
      and ${unindexed(`age_from < cutoff or order_key = any('{${idleKeys.join()}}')`)} order by age_from)
  union all
  (select id from delivery.delivery
    where ${sinceLastPassMs !== undefined} and ordered and has_changed and subscription = key and ${IS.waiting} and due_at > statement_timestamp()
      and age_from between cutoff and due_at - max_age order by due_at)
  limit ${EXPIRY_BATCH}
) as old`;

/** Fails unfinished deliveries as EXPIRED, without an attempt. Returns how many it changed. */
export async function expire(
  locked: QueueLock,
  store: EventSource,
  unfinished: readonly QueuedDelivery[],
): Promise<number> {
  return applyUpdates(locked, await toExpiries(locked.tx, store, unfinished));
}

function toExpiries(
  tx: Tx,
  store: EventSource,
  unfinished: readonly QueuedDelivery[],
): Promise<readonly DeliveryUpdate[]> {
  const updates = unfinished.map((delivery) => endWithoutAttempt(delivery, EXPIRED));
  return markUserEvents(tx, store, updates);
}

/** Whether a read of the queue found the delivery too old. More such deliveries are likely to follow it. */
export function isExpiry({ transition, attempt }: DeliveryUpdate): boolean {
  return attempt === undefined && transition.failureReason === EXPIRED.failureReason;
}

/**
 * Returns the updates that fail a batch of the deliveries that have passed the subscription's maximum age and are not leased.
 * `tx` must hold the queue lock.
 */
export async function findTooOld(
  tx: Tx,
  store: EventSource,
  key: number,
  search: Search = {},
): Promise<readonly DeliveryUpdate[]> {
  const ids = sql.raw(tooOld(String(key), search));
  const found = await orm(tx)
    .select(QUEUED_DELIVERY)
    .from(deliveries)
    .where(sql`${deliveries.id} = any(array(${ids}))`);
  return toExpiries(tx, store, found);
}

/**
 * Fails one batch for each subscription that has deliveries past its maximum age, so that a large backlog holds up no other.
 * Returns whether that completes a pass. Its cost does not grow with idle subscriptions, or with deliveries that are young enough.
 *
 * @param sinceLastPassMs the time since the start of the last call that completed a pass.
 */
export async function applyMaxAges(
  db: Database,
  store: EventSource,
  sinceLastPassMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { rows } = await db.pool.query<{ key: number }>(`
    with recursive ${QUEUE_FRONTS}
    select subscription as key from front, lateral (${tooOld("front.subscription", { sinceLastPassMs })} limit 1) as first`);
  let isComplete = true;
  for (const { key } of rows) {
    if (signal.aborted) return false;
    const count = await withQueue(db, key, async (locked) =>
      applyUpdates(locked, await findTooOld(locked.tx, store, key, { sinceLastPassMs })),
    );
    if (count === EXPIRY_BATCH) isComplete = false;
    wakeQueues(db, [key]);
  }
  return isComplete;
}

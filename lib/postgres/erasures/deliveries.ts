import { EVENT_ERASED } from "#core/deliveries/delivery.ts";
import { type DeliveryCount } from "#core/erasures/deliveries.ts";
import { type FullKey } from "#core/store/writer.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { isExpectation } from "#core/subscriptions/subscription.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { and, inArray, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { eventHash } from "../schema/keys.ts";
import { type LockedQueue, withQueue } from "../subscriptions/queue.ts";
import { finish, QUEUED_DELIVERY } from "../deliveries/transitions.ts";
import { CHANGE, unindexed } from "../schema/delivery-states.ts";
import { wakeQueues } from "../subscriptions/wakeups.ts";
import { deliveries } from "../schema/tables/deliveries.ts";

// `offset 0` keeps it a lookup by index, whatever the planner estimates.
const FIND = `
select subscription, array_agg(id) as ids from unnest($1::timestamptz[], $2::uuid[]) as wanted (time, hash) cross join lateral (
  select subscription, id from delivery.delivery where occurred_at = wanted.time and event_hash = hash and not is_erased offset 0
) as found group by subscription`;

// A webhook's errors are Weir's own text, but a pull client writes its own.
const CLEAR = `
with marked as (${CHANGE.erase("$1::int8[]")}), attempts as (
  update delivery.attempt set response_preview = null, location = null, error = case when not $3 then error end
  where delivery = any($1::int8[]) returning time
), summary as (
  update delivery.failure_summary set last_error = null
  where subscription = $2 and $3 and last_error_at in (select time from attempts)
)
select count(*)::int as failed from delivery.delivery where id = any($1::int8[]) and ${unindexed("state = 'FAILED'")}`;

/**
 * Cancels the waiting and failed deliveries of these events, and removes from all their deliveries what was derived from the
 * events or written by receivers. Each subscription has a transaction of its own. Returns how many it cancelled in each.
 */
export async function eraseDeliveries(
  db: Database,
  keys: readonly FullKey[],
): Promise<readonly DeliveryCount[]> {
  const times = keys.map(({ occurredAt }) => occurredAt);
  const { rows } = await db.pool.query<{ subscription: number; ids: string[] }>({
    text: FIND,
    values: [
      encodeArray("timestamptz", times),
      keys.map(({ source, eventId: id }) => eventHash({ source, id })),
    ],
  });
  const cancelled: DeliveryCount[] = [];
  for (const { subscription, ids } of rows) {
    const cleared = await withQueue(db, subscription, (locked) => clear(locked, ids.map(BigInt)));
    if (cleared === undefined || cleared.count === 0) continue;
    // The next delivery of an order key may have become due.
    wakeQueues(db, [subscription]);
    cancelled.push(cleared);
  }
  return cancelled;
}

async function clear(locked: LockedQueue, ids: readonly bigint[]): Promise<DeliveryCount> {
  const { tx, subscription } = locked;
  const unfinished = await orm(tx)
    .select(QUEUED_DELIVERY)
    .from(deliveries)
    .where(and(inArray(deliveries.id, ids), sql.raw(unindexed("finished_at is null"))));
  const cancelled = await finish(locked, unfinished, EVENT_ERASED);
  const isPull = subscription.destination.kind === "pull";
  const { rows } = await tx.query<{ failed: number }>({
    text: CLEAR,
    values: [ids, subscription.key, isPull],
  });
  return {
    subscription: formatSubscriptionName(subscription.id),
    count: cancelled + rows[0]!.failed,
    isExpectation: isExpectation(subscription.destination),
  };
}

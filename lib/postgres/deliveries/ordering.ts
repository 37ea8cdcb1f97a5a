import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { leasesOf } from "../schema/delivery-lookups.ts";
import { CHANGE, IS, IS_DUE } from "../schema/delivery-states.ts";
import { positionFrom } from "../schema/queue-starts.ts";
import { FIRST_OF_KEY } from "../subscriptions/backlog.ts";
import { type QueuePosition } from "./position.ts";

// Fan-out takes no queue lock, so it makes every delivery due. When a delivery of an ordered subscription comes up and
// it is not its turn, it is parked, which takes it out of the index of due deliveries. Whenever an
// attempt ends or a delivery finishes, the first delivery of its key is made due again. Both steps hold the queue lock,
// so no delivery stays parked with nothing ahead of it.
//
// A search for the first delivery of a key passes the index entries of those that have finished, until vacuum removes them. So no
// statement here makes that search more than once for a key.

/**
 * SQL: whether the row `delivery` must wait, because another unfinished delivery of its order key is earlier
 * or leased. $1 must be an array of the keys of the subscriptions in which to look for leases.
 * It searches backwards, so that only the first delivery of a key gets as far as the finished ones.
 */
export const IS_BLOCKED: string = `(delivery.order_key is not null and (
  (select true from delivery.delivery as earlier
    where earlier.subscription = delivery.subscription and earlier.order_key = delivery.order_key and earlier.finished_at is null
      and earlier.position >= ${positionFrom("delivery.subscription")} and earlier.position < delivery.position
    order by earlier.position desc limit 1) is not null
  or (delivery.subscription, delivery.order_key) in (
    select subscription, order_key from unnest((select $1::int4[])) as leasing_key, lateral ${leasesOf("leasing_key")}
    where order_key is not null)))`;

/** SQL: the id of the first unfinished delivery of the same order key, if the row `delivery` waits behind it. Otherwise null. */
export const FIRST_AHEAD: string = `case when delivery.order_key is not null and delivery.finished_at is null then (
  select nullif(first.id, delivery.id) from ${FIRST_OF_KEY}) end`;

/** How many deliveries of a queue one statement examines for parking. */
export const MAX_PARKED_AT_ONCE = 2_000;
/** The same for all its queues together. */
const MAX_PARKED_IN_ALL = 10_000;

const PARK = CHANGE.park(`array(
  select id from unnest($1::int4[], $2::timestamptz[], $3::int8[]) as start (key, time, place), lateral (
    select id, subscription, position, order_key from delivery.delivery
    where subscription = key and (due_at, position) >= (start.time, start.place) and ${IS_DUE}
    order by due_at, position limit $4
  ) as delivery where ${IS_BLOCKED})`);

const FIRST_OF_FREED = `delivery.delivery
  where subscription = freed.key and order_key = freed.order_key and not ${IS.finished} and position >= ${positionFrom("freed.key")}
  order by position limit 1`;

/** SQL: unparks the first unfinished delivery of each of `keys`, which are distinct rows of a subscription and an order key. */
export function unparkFirstOf(keys: string): string {
  return CHANGE.unpark(
    `array(select (select id from ${FIRST_OF_FREED}) from ${keys} as freed (key, order_key))`,
  );
}

const UNPARK = unparkFirstOf("(select distinct * from unnest($1::int4[], $2::int8[]))");

/** Parks the blocked deliveries that come soon after a position in each queue. `tx` must hold the queue locks. */
export function parkBlocked(
  tx: Tx,
  queues: readonly { readonly key: number; readonly from: QueuePosition }[],
): void {
  if (queues.length === 0) return;
  const times = queues.map(({ from }) => from.time);
  tx.defer({
    text: PARK,
    values: [
      queues.map(({ key }) => key),
      encodeArray("timestamptz", times),
      queues.map(({ from }) => from.position),
      Math.min(MAX_PARKED_AT_ONCE, Math.ceil(MAX_PARKED_IN_ALL / queues.length)),
    ],
  });
}

/** Makes the first unfinished delivery of each order key due, if it is parked. `tx` must hold the queue locks. */
export function unparkNext(
  tx: Tx,
  freed: readonly { readonly key: number; readonly orderKey: bigint }[],
): void {
  if (freed.length === 0) return;
  tx.defer({
    text: UNPARK,
    values: [freed.map(({ key }) => key), freed.map(({ orderKey }) => orderKey)],
  });
}

const INHERIT = CHANGE.inheritSchedule(`(
  select next.id, (select max(least(time, now())) from unnest(places, times) as ended (place, time) where place < next.position)
  from (
    select subscription as key, order_key, array_agg(position) as places, array_agg(not_before) as times
    from delivery.delivery where id = any($1::int8[]) group by 1, 2
  ) as freed, lateral (select id, position from ${FIRST_OF_FREED}) as next)`);

/** SQL: whether a delivery needs {@link passOnSchedules} once it has finished. */
export const HAS_HELD_KEY = "(order_key is not null and not_before is not null)";

/**
 * Tells the next delivery of each key until when these finished ones were scheduled. After a postponement of 40 days, it would
 * otherwise seem to have been in the backlog all that time, and expire.
 */
export function passOnSchedules(tx: Tx, ids: readonly string[]): void {
  if (ids.length > 0) tx.defer({ text: INHERIT, values: [ids] });
}

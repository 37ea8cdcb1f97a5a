import { type LockedQueue } from "./queue.ts";

// Fan-out takes no queue lock, so it makes every delivery due. When a delivery of an ordered subscription comes up and
// it is not its turn, it is parked (due_at = null), which takes it out of the index of due deliveries. Whenever an
// attempt ends or a delivery finishes, the first delivery of its key is made due again. Both steps hold the queue lock,
// so no delivery stays parked with nothing ahead of it.

/** SQL: whether the row `delivery` of subscription $1 must wait for another with its key, which is earlier or leased. */
export const IS_BLOCKED = `(delivery.order_key is not null and (
  delivery.position > (
    select min(other.position) from delivery.delivery as other
    where other.subscription = $1 and other.order_key = delivery.order_key and other.finished_at is null)
  or delivery.order_key in (select order_key from delivery.delivery where subscription = $1 and leased_at is not null)))`;

const PARK = `
update delivery.delivery set due_at = null where id = any(array(
  select id from (
    select id, position, order_key from delivery.delivery
    where subscription = $1 and due_at <= statement_timestamp() and leased_at is null order by due_at, position limit 2000
  ) as delivery where ${IS_BLOCKED}))`;

// It keeps its place in the queue, or every delivery of a busy key would wait for the whole backlog.
const RELEASE = `
update delivery.delivery set due_at = queued_at
where due_at is null and id = any(array(
  select (
    select id from delivery.delivery where subscription = $1 and order_key = key and finished_at is null
    order by position limit 1
  ) from unnest($2::int8[]) as key))`;

/** Parks the blocked deliveries near the front of the queue. */
export async function parkBlocked({ tx, subscription }: LockedQueue): Promise<void> {
  await tx.query({ text: PARK, values: [subscription.key] });
}

/** Makes the first unfinished delivery of each key due, if it is parked. */
export async function releaseKeys(
  { tx, subscription }: LockedQueue,
  orderKeys: readonly (bigint | null)[],
): Promise<void> {
  const keys = [...new Set(orderKeys)].filter((key) => key !== null);
  if (keys.length > 0) await tx.query({ text: RELEASE, values: [subscription.key, keys] });
}

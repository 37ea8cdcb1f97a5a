import { dueFrom } from "./queue-starts.ts";

// Ways to find deliveries that leave the planner one index to choose, whatever its statistics say.
// docs/internals/decisions/delivery-plans.md explains the technique. Every argument and result is SQL.

/** Joins deliveries that are found some other way to their subscriptions. The addition hides the column from the planner. */
export const ITS_SUBSCRIPTION = "subscription.key = delivery.subscription + 0";

/** Joins deliveries to a table that has their ids. A plain join could read all deliveries to find them. */
export function isListedIn(table: string): string {
  return `delivery.id = any(array(select id from ${table})) and delivery.id + 0 = ${table}.id`;
}

/** Selects the delivery of an event to a subscription. Only an index with its first column can serve a row comparison. */
export function isDeliveryOf(time: string, hash: string, key: string): string {
  return `occurred_at = ${time} and (event_hash, subscription) between (${hash}, ${key}) and (${hash}, ${key})`;
}

/** Skips the leases that ended before the queue's start. A plain comparison would let the index of due deliveries serve too. */
export function skipsOldLeases(key: string): string {
  return `(due_at, id) >= (${dueFrom(key)}, 0)`;
}

/** A table `delivery` with the leased deliveries of a subscription. OFFSET hides the outer query's conditions. */
export function leasesOf(key: string): string {
  return `(select * from delivery.delivery where delivery.subscription = ${key} and leased_at is not null and ${skipsOldLeases(key)}
    order by delivery.subscription, due_at offset 0) as delivery`;
}

/** When the first of a subscription's waiting and leased deliveries is due. Null if it has none. */
export function firstDueOf(key: string): string {
  return `(select due_at from delivery.delivery where delivery.subscription = ${key} and due_at >= ${dueFrom(key)} order by due_at limit 1)`;
}

import { addUnfinished, NONE_UNFINISHED, type Unfinished } from "#core/erasures/deliveries.ts";
import { type Item } from "#core/erasures/erasure.ts";
import { parseEventName } from "#core/event-name.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { unindexed } from "../schema/delivery-states.ts";
import { IS_EXPECTATION } from "../schema/destination.ts";
import { eventHash } from "../schema/keys.ts";

interface Row {
  readonly subscription: string;
  readonly isExpectation: boolean;
  readonly ids: readonly string[];
}

const IS_UNFINISHED = unindexed("finished_at is null or state = 'FAILED'");

// `offset 0` keeps each a lookup by index, whatever the planner estimates.
const OF_EVENTS =
  bySubscription(`unnest($1::timestamptz[], $2::uuid[]) as wanted (time, hash) cross join lateral (
  select subscription, id from delivery.delivery where occurred_at = wanted.time and event_hash = hash and ${IS_UNFINISHED} offset 0
) as found`);
const WITH_IDS = bySubscription(`unnest($1::int8[]) as wanted (id) cross join lateral (
  select subscription, id from delivery.delivery where id = wanted.id and ${IS_UNFINISHED} offset 0
) as found`);

const EARLIEST = `
select ${microsSql("min(occurred_at)")} as time from (
  select occurred_at from delivery.delivery where num_nulls(finished_at) = 1
  union all select occurred_at from delivery.delivery where state = 'FAILED'
) as unfinished`;

/** A deleted subscription's deliveries are left out, because nothing will send them. */
function bySubscription(found: string): string {
  return `
    select subscription.id as subscription, ${IS_EXPECTATION} as "isExpectation", ids
    from (select found.subscription as key, array_agg(found.id) as ids from ${found} group by 1) as grouped
    join delivery.subscription using (key) where deleted_at is null`;
}

/** Finds the deliveries that erasing these items would cancel. */
export async function findUnfinishedDeliveries(
  db: Database,
  items: readonly Item[],
  signal?: AbortSignal,
): Promise<Unfinished> {
  const events = items.flatMap(({ name, time }) => {
    const parsed = parseEventName(name);
    return parsed.ok ? { time, hash: eventHash(parsed.value) } : [];
  });
  if (events.length === 0) return NONE_UNFINISHED;
  const times = events.map(({ time }) => time);
  const values = [encodeArray("timestamptz", times), events.map(({ hash }) => hash)];
  return toUnfinished(await read<Row>(db, { text: OF_EVENTS, values }, signal));
}

/** Returns those of the awaited deliveries that are still unfinished. If they were too many to wait for, it returns them all. */
export async function findStillUnfinished(
  db: Database,
  earlier: Unfinished,
  signal?: AbortSignal,
): Promise<Unfinished> {
  if (earlier.ids === null) return earlier;
  return toUnfinished(await read<Row>(db, { text: WITH_IDS, values: [earlier.ids] }, signal));
}

function toUnfinished(rows: readonly Row[]): Unfinished {
  return addUnfinished(NONE_UNFINISHED, {
    total: rows.reduce((sum, { ids }) => sum + ids.length, 0),
    bySubscription: rows.map(({ subscription, isExpectation, ids }) => ({
      subscription: formatSubscriptionName(subscription),
      count: ids.length,
      isExpectation,
    })),
    ids: rows.flatMap(({ isExpectation, ids }) => (isExpectation ? [] : ids)),
  });
}

/** Returns the earliest time of an event that has an unfinished or failed delivery. It reads all such deliveries. */
export async function findEarliestUnfinished(db: Database, signal: AbortSignal): Promise<bigint | undefined> {
  const [row] = await read<{ time: string | null }>(db, { text: EARLIEST }, signal);
  return row!.time === null ? undefined : BigInt(row!.time);
}

/** Returns whether any subscription could have a delivery that keeps an erasure from starting. */
export async function hasDeliveringSubscription(db: Database, signal: AbortSignal): Promise<boolean> {
  const text = `select from delivery.subscription where deleted_at is null and not (${IS_EXPECTATION}) limit 1`;
  return (await read(db, { text }, signal)).length > 0;
}

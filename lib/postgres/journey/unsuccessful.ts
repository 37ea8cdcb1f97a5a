import { type Outcome } from "#core/deliveries/delivery.ts";
import { type EventIdentity } from "#core/event-name.ts";

import { and, eq, isNull, sql } from "../db/drizzle.ts";
import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { eventHash } from "../schema/keys.ts";
import { subscriptions, unsuccessful } from "../schema/tables/deliveries.ts";
import { allowedBy, type Restriction } from "../subscriptions/restriction.ts";
import { MAX_ROWS } from "./facts.ts";

/** What is left of a delivery that did not succeed, after retention has removed it. */
export interface UnsuccessfulDelivery {
  readonly subscriptionId: string;
  readonly outcome: Outcome;
  /** In microseconds since 1970. */
  readonly finishedAt: bigint;
}

const HAS_NO_LATER_DELIVERY = sql.raw(`not exists (
  select from delivery.delivery as later where (later.occurred_at, later.event_hash, later.subscription)
    = (unsuccessful.occurred_at, unsuccessful.event_hash, unsuccessful.subscription))`);

/**
 * Lists an event's removed deliveries that did not succeed and were not repeated, oldest first, up to one more than
 * {@link MAX_ROWS}. Call it after looking for the deliveries, so that a removal in between is seen.
 */
export async function findUnsuccessful(
  db: Database,
  event: EventIdentity & { readonly time: bigint },
  { restriction, id }: { readonly restriction: Restriction; readonly id?: string },
  signal: AbortSignal,
): Promise<readonly UnsuccessfulDelivery[]> {
  const { outcome, finishedAt } = unsuccessful;
  return await ormRead(db, signal)
    .select({ subscriptionId: subscriptions.id, outcome, finishedAt })
    .from(unsuccessful)
    .innerJoin(subscriptions, eq(subscriptions.key, unsuccessful.subscription))
    .where(
      and(
        eq(unsuccessful.occurredAt, event.time),
        eq(unsuccessful.eventHash, eventHash(event)),
        id === undefined ? undefined : eq(subscriptions.id, id),
        isNull(subscriptions.deletedAt),
        allowedBy(restriction),
        HAS_NO_LATER_DELIVERY,
      ),
    )
    .orderBy(finishedAt, subscriptions.key)
    .limit(MAX_ROWS + 1);
}

/** Whether unsuccessful deliveries were already recorded at this time, in microseconds since 1970. */
export async function wasRecording(db: Database, time: bigint, signal: AbortSignal): Promise<boolean> {
  const text =
    "select name from migration.applied where name ~ '_unsuccessful_deliveries' and applied_at < $1::timestamptz";
  return (await read(db, { text, values: [encodeTimestamptz(time)] }, signal)).length > 0;
}

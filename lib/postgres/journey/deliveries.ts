import { type Attempt } from "#core/deliveries/delivery.ts";
import { type EventIdentity } from "#core/event-name.ts";

import { and, eq, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { ITS_SUBSCRIPTION } from "../schema/delivery-lookups.ts";
import { eventHash } from "../schema/keys.ts";
import { type DeliveryView, readAttempts, toViews, VIEW_FIELDS } from "../deliveries/read.ts";
import { deliveries, subscriptions } from "../schema/tables/deliveries.ts";
import { allowedBy, type Restriction } from "../subscriptions/restriction.ts";
import { MAX_ROWS } from "./facts.ts";
import { findUnsuccessful, type UnsuccessfulDelivery } from "./unsuccessful.ts";

/** Enough for the default retry schedule. */
const MAX_ATTEMPTS = 20;

/** The deliveries of one event. */
export interface DeliveryFacts {
  /** Oldest first, each with its latest attempts. */
  readonly deliveries: readonly (DeliveryView & { readonly attempts: readonly Attempt[] })[];
  /** Those that did not succeed, and that retention has removed. */
  readonly unsuccessful: readonly UnsuccessfulDelivery[];
  /** Set if deliveries were created together with the event's row. `count` includes those that are not listed. */
  readonly fanOut: { readonly time: bigint; readonly count: number } | undefined;
  /** Deliveries or attempts were left out. */
  readonly truncated: boolean;
}

/**
 * Looks up an event's deliveries, including those of deleted subscriptions. A tenant gets only its own. `time` is the
 * event time.
 */
export async function deliveriesOf(
  db: Database,
  event: EventIdentity & { readonly time: bigint },
  restriction: Restriction,
  signal: AbortSignal,
): Promise<DeliveryFacts> {
  // A delivery that a recovery created is younger than its event's row.
  const fannedOut = sql<number>`(count(*) filter (where ${deliveries.createdAt} = ${deliveries.storedAt}) over ())::int4`;
  const rows = await ormRead(db, signal)
    .select({ ...VIEW_FIELDS, fannedOut })
    .from(deliveries)
    .innerJoin(subscriptions, sql.raw(ITS_SUBSCRIPTION))
    .where(
      and(
        eq(deliveries.occurredAt, event.time),
        eq(deliveries.eventHash, eventHash(event)),
        allowedBy(restriction),
      ),
    )
    .orderBy(deliveries.createdAt, deliveries.id)
    .limit(MAX_ROWS + 1);
  const removed = await findUnsuccessful(db, event, { restriction }, signal);
  const unsuccessful = removed.slice(0, MAX_ROWS);
  const truncated = Math.max(rows.length, removed.length) > MAX_ROWS;
  const [first] = rows;
  if (first === undefined) return { deliveries: [], unsuccessful, fanOut: undefined, truncated };

  const shown = await toViews(db, rows.slice(0, MAX_ROWS), signal);
  const ids = shown.map(({ id }) => id);
  const attempts = await readAttempts(db, ids, restriction, { limit: MAX_ATTEMPTS + 1, signal });
  return {
    deliveries: shown.map((view) => ({
      ...view,
      attempts: attempts.get(view.id)?.slice(-MAX_ATTEMPTS) ?? [],
    })),
    unsuccessful,
    fanOut: first.fannedOut === 0 ? undefined : { time: first.delivery.storedAt, count: first.fannedOut },
    truncated: truncated || [...attempts.values()].some(({ length }) => length > MAX_ATTEMPTS),
  };
}

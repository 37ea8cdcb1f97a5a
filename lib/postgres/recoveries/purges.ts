import { and, eq, gt } from "../db/drizzle.ts";
import { INFINITE_MICROS } from "../db/encoding/columns.ts";
import { type Orm } from "../db/orm.ts";
import { queues } from "../schema/tables/deliveries.ts";
import { recoveries } from "../schema/tables/recoveries.ts";
import { type SubscriptionRow } from "../subscriptions/queue.ts";
import { contains } from "../subscriptions/cancellations.ts";

/** When the newest event whose delivery retention has removed was stored. Null if there is none. */
export async function readPurgedUntil(reader: Pick<Orm, "select">, key: number): Promise<bigint | null> {
  const [queue] = await reader
    .select({ purgedUntil: queues.purgedUntil })
    .from(queues)
    .where(eq(queues.id, key));
  return queue?.purgedUntil ?? null;
}

/**
 * Returns a test of whether an event may have had a delivery that retention has removed. An event older than the
 * subscription can only have had one from an earlier backfill. Call it after looking for the delivery, so that a purge in
 * between is seen.
 *
 * @param haveExpired the events have expired, which removes their finished deliveries however young those are.
 */
export async function readPurges(
  reader: Pick<Orm, "select" | "selectDistinct">,
  { key, createdAt }: SubscriptionRow,
  { haveExpired = false } = {},
): Promise<(event: { readonly occurredAt: bigint; readonly storedAt: bigint }) => boolean> {
  const purgedUntil = haveExpired ? INFINITE_MICROS : await readPurgedUntil(reader, key);
  if (purgedUntil === null) return () => false;
  const backfills = await reader
    .selectDistinct({ since: recoveries.since, until: recoveries.until })
    .from(recoveries)
    .where(and(eq(recoveries.subscription, key), gt(recoveries.created, 0n)));
  return ({ occurredAt, storedAt }) =>
    storedAt <= purgedUntil &&
    (storedAt >= createdAt || backfills.some((range) => contains(range, occurredAt)));
}

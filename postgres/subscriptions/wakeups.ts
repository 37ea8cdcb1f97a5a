import { type Database } from "../db/pool.ts";

/**
 * The NOTIFY channel for deliveries. A payload is the key of a subscription that may have due deliveries, or empty if
 * subscriptions or workers changed. It is only a hint: listeners also poll.
 */
export const DELIVERIES_CHANNEL = "weir_deliveries";

/** Tells workers and waiting pulls that these subscriptions may have due deliveries. Call it after the commit. */
export function wakeQueues(db: Pick<Database, "notifierOf">, keys: Iterable<number>): void {
  for (const key of keys) db.notifierOf(DELIVERIES_CHANNEL).send(String(key));
}

/** Tells workers to sweep, because a subscription changed or a worker joined or left. Call it after the commit. */
export function announceSubscriptionChange(db: Pick<Database, "notifierOf">): void {
  db.notifierOf(DELIVERIES_CHANNEL).send("");
}

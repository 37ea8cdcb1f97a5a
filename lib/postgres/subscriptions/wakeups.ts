import { type Database } from "../db/pool.ts";

/**
 * The NOTIFY channel for deliveries. A payload is the key of a subscription that may have due deliveries, or empty if
 * subscriptions or workers changed. It is only a hint: listeners also poll.
 */
export const DELIVERIES_CHANNEL = "weir_deliveries";

/** Precedes a key that is known to be a pull subscription's. The payload still reads as a number. */
export const PULL_PREFIX = "+";

/** Tells workers and long polls that these subscriptions may have due deliveries. Call it after the commit. */
export function wakeQueues(db: Pick<Database, "notifierOf">, keys: Iterable<number>): void {
  for (const key of keys) db.notifierOf(DELIVERIES_CHANNEL).send(String(key));
}

/** Like {@link wakeQueues} for pull subscriptions, in which workers need not look for something to send. */
export function wakePulls(db: Pick<Database, "notifierOf">, keys: Iterable<number>): void {
  for (const key of keys) db.notifierOf(DELIVERIES_CHANNEL).send(`${PULL_PREFIX}${key}`);
}

/** Tells workers to sweep, because a subscription changed or a worker joined or left. Call it after the commit. */
export function announceSubscriptionChange(db: Pick<Database, "notifierOf">): void {
  db.notifierOf(DELIVERIES_CHANNEL).send("");
}

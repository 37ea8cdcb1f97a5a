import { type Database } from "../db/pool.ts";
import { createNotifier, type Notifier } from "../db/notifier.ts";

/**
 * The NOTIFY channel for deliveries. A payload is the key of a subscription that may have due deliveries, or empty if
 * subscriptions or workers changed. It is only a hint: listeners also poll.
 */
export const DELIVERIES_CHANNEL = "weir_deliveries";

const notifiers = new WeakMap<Database["pool"], Notifier>();

/** Tells workers and waiting pulls that these subscriptions may have due deliveries. Call it after the commit. */
export function wakeQueues(db: Pick<Database, "pool">, keys: Iterable<number>): void {
  for (const key of keys) notifierOf(db).send(String(key));
}

/** Tells workers to sweep, because a subscription changed or a worker joined or left. Call it after the commit. */
export function announceSubscriptionChange(db: Pick<Database, "pool">): void {
  notifierOf(db).send("");
}

function notifierOf({ pool }: Pick<Database, "pool">): Notifier {
  const notifier = notifiers.get(pool) ?? createNotifier(pool, DELIVERIES_CHANNEL);
  notifiers.set(pool, notifier);
  return notifier;
}

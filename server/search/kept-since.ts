import { type StoredLog } from "#core/store/log.ts";
import { seesAllEvents, type Visibility } from "#core/tenants/visibility.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";

/** Where to find out what retention has removed. */
export interface RetentionSource {
  readonly database: Database;
  readonly store: Pick<StoredLog, "retained">;
  /** The events topic. */
  readonly topic: string;
}

/**
 * Returns the time before which a reader may lack events because of retention, in microseconds since 1970. Returns
 * undefined if it lacks none.
 */
export async function findKeptSince(
  { database, store, topic }: RetentionSource,
  visibility: Visibility,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const { removedBefore, expiredBefore } = await readExpiredTimes(database, signal);
  // Whether the expired time had events would tell a restricted reader about those of others.
  if (!seesAllEvents(visibility) && expiredBefore !== undefined) return BigInt(expiredBefore) * 1_000n;
  // Weir 0.12 and earlier removed events without recording a time.
  const { hasRemovedEvents, since } = await store.retained(topic, signal);
  const oldest = hasRemovedEvents ? (since ?? removedBefore ?? Date.now()) : undefined;
  const time = Math.max(removedBefore ?? -Infinity, oldest ?? -Infinity);
  return time === -Infinity ? undefined : BigInt(time) * 1_000n;
}

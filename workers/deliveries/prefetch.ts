import { type Database } from "#postgres/db/pool.ts";
import { clearObstacles, type DueDelivery, hasObstacles, readDue } from "#postgres/deliveries/due.ts";
import { withQueue } from "#postgres/deliveries/queue.ts";

/** Reads one subscription's due deliveries ahead, and hands each out once until it is released. */
export interface Prefetch {
  /** The next delivery, if one has been read. */
  take(): DueDelivery | undefined;
  /** The outcomes of these deliveries are committed, so they may be read again. */
  release(deliveries: readonly { readonly id: bigint }[]): void;
  /** The number of deliveries that were taken and not released. */
  readonly taken: number;
  /** When `fill` may next find something, on the clock of `performance.now()`. */
  readonly dueAt: number;
  /** Notes that something may have become due. */
  wake(): void;
  /** Reads more deliveries. Returns the subscription's revision at that moment. */
  fill(): Promise<number | undefined>;
  /** Forgets what was read and not taken. */
  discard(): void;
}

const MIN_BATCH = 8;
const MAX_BATCH = 500;
/** A delivery that was read this long ago may have been cancelled since, so it is read again. */
const MAX_AGE_MS = 250;

export function createPrefetch(db: Database, key: number): Prefetch {
  const taken = new Map<bigint, DueDelivery["orderKey"]>();
  /** In reverse order. */
  let buffer: DueDelivery[] = [];
  let takenFromBuffer = 0;
  let dueAt = 0;
  let expiry: NodeJS.Timeout | undefined;

  function discard(): void {
    clearTimeout(expiry);
    if (buffer.length > 0) dueAt = 0;
    buffer = [];
  }

  return {
    get taken() {
      return taken.size;
    },
    get dueAt() {
      return dueAt;
    },
    discard,
    wake() {
      dueAt = 0;
    },
    take() {
      const delivery = buffer.pop();
      if (delivery === undefined) return undefined;
      taken.set(delivery.id, delivery.orderKey);
      takenFromBuffer += 1;
      return delivery;
    },
    release(deliveries) {
      for (const { id } of deliveries) taken.delete(id);
    },
    async fill() {
      // The batch size follows the pace of the endpoint.
      const limit = Math.min(Math.max(2 * takenFromBuffer, MIN_BATCH), MAX_BATCH);
      discard();
      takenFromBuffer = 0;
      dueAt = Infinity;
      try {
        const batch = await readDue(db.pool, key, limit, [...taken.keys()]);
        dueAt = Math.min(dueAt, performance.now() + (batch.nextDueMs ?? Infinity));
        if (hasObstacles(batch)) await withQueue(db, key, (locked) => clearObstacles(locked, batch));
        // The database lets a key go on when its delivery is cancelled, but that delivery's request may still be in flight.
        const busyKeys = new Set(taken.values());
        buffer = batch.ready
          .filter(({ orderKey }) => orderKey === null || !busyKeys.has(orderKey))
          .toReversed();
        expiry = setTimeout(discard, MAX_AGE_MS).unref();
        return batch.revision;
      } catch (error) {
        dueAt = 0;
        throw error;
      }
    },
  };
}

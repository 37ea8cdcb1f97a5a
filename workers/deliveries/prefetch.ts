import { type Database } from "#postgres/db/pool.ts";
import { clearObstacles, type DueDelivery, hasObstacles, readDue } from "#postgres/deliveries/due.ts";
import { withQueue } from "#postgres/deliveries/queue.ts";

/** Reads one subscription's due deliveries ahead, and hands each out once until it is released. */
export interface Prefetch {
  /** The next delivery, if one has been read. */
  take(): DueDelivery | undefined;
  /** The outcomes of these deliveries are committed, so they may be read again. */
  release(deliveries: readonly { readonly id: bigint }[]): void;
  /** The number of deliveries that were read and not released. */
  readonly held: number;
  /** Only the latest batch is left, so the next can be read while this one is sent. */
  readonly isLow: boolean;
  /** When `fill` may next find something, on the clock of `performance.now()`. */
  readonly dueAt: number;
  /** Notes that something may have become due. */
  wake(): void;
  /** Reads more deliveries, unless the subscription's revision is no longer this one. Returns its revision. */
  fill(revision: number): Promise<number | undefined>;
  /** Forgets what was read and not taken. */
  discard(): void;
}

interface Batch {
  /** In reverse order. */
  readonly deliveries: DueDelivery[];
  readonly expiry: NodeJS.Timeout;
}

const MIN_BATCH = 8;
const MAX_BATCH = 500;
/** A delivery that was read this long ago may have been cancelled since, so it is read again. */
const MAX_AGE_MS = 500;

export function createPrefetch(db: Database, key: number): Prefetch {
  const held = new Map<bigint, DueDelivery["orderKey"]>();
  let batches: Batch[] = [];
  let batchSize = MIN_BATCH;
  let dueAt = 0;

  function release(deliveries: readonly { readonly id: bigint }[]): void {
    for (const { id } of deliveries) held.delete(id);
  }

  function discard(): void {
    if (batches.length === 0) return;
    for (const { deliveries, expiry } of batches) {
      clearTimeout(expiry);
      release(deliveries);
    }
    batches = [];
    batchSize = Math.max(MIN_BATCH, batchSize >> 2);
    dueAt = 0;
  }

  return {
    get held() {
      return held.size;
    },
    get isLow() {
      return batches.length <= (batchSize === MIN_BATCH ? 0 : 1);
    },
    get dueAt() {
      return dueAt;
    },
    release,
    discard,
    wake() {
      dueAt = 0;
    },
    take() {
      const [batch] = batches;
      if (batch?.deliveries.length === 1) {
        clearTimeout(batch.expiry);
        batches.shift();
        // The size follows the endpoint's pace: it grows when a batch is used up, and shrinks when one expires.
        batchSize = Math.min(2 * batchSize, MAX_BATCH);
      }
      return batch?.deliveries.pop();
    },
    async fill(revision) {
      dueAt = Infinity;
      try {
        const due = await readDue(db.pool, key, batchSize, [...held.keys()]);
        dueAt = Math.min(dueAt, performance.now() + (due.nextDueMs ?? Infinity));
        if (due.revision !== revision) {
          dueAt = 0;
          return due.revision;
        }
        if (hasObstacles(due)) await withQueue(db, key, (locked) => clearObstacles(locked, due));
        // The database lets a key go on when its delivery is cancelled, but that delivery's request may still be in flight.
        const busyKeys = new Set(held.values());
        const ready = due.ready.filter(({ orderKey }) => orderKey === null || !busyKeys.has(orderKey));
        for (const { id, orderKey } of ready) held.set(id, orderKey);
        if (ready.length > 0)
          batches.push({ deliveries: ready.toReversed(), expiry: setTimeout(discard, MAX_AGE_MS).unref() });
        return revision;
      } catch (error) {
        dueAt = 0;
        throw error;
      }
    },
  };
}

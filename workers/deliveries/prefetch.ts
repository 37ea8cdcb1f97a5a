import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { type DueBatch, type DueDelivery, type DueRequest } from "#postgres/deliveries/due.ts";
import { earlier, FRONT, type QueuePosition } from "#postgres/deliveries/position.ts";

import { type MemoryBudget, weightOf } from "./memory-budget.ts";

/** Holds one subscription's due deliveries, and hands each out once until it is released. It does not use the database. */
export interface Prefetch {
  /** The next delivery, if one is ready. */
  take(): DueDelivery | undefined;
  /** The outcome of this delivery is committed. If it is unfinished, it is due again in `delayMs`. */
  release(id: bigint, delayMs: number | undefined): void;
  /** The number of deliveries that are expected, ready, or taken and not released. */
  readonly held: number;
  /** When to read next, on the clock of `performance.now()`. Infinity while enough is ready or a read is under way. */
  readonly readAt: number;
  /** Due deliveries may be waiting in the database. */
  readonly isDue: boolean;
  /** Notes that something may have become due. `from` is where, if it may be behind what was read. */
  wake(from?: QueuePosition): void;
  /** Starts a read of at most `limit` deliveries. */
  beginRead(limit: number): Omit<DueRequest, "key">;
  /** Ends the read. Without a batch, it counts as not made. */
  endRead(batch: DueBatch | undefined): void;
  /** Keeps reads from returning deliveries that are about to be committed. Returns false if others are ahead of them. */
  expect(deliveries: readonly DueDelivery[]): boolean;
  /** Makes expected deliveries ready. */
  accept(deliveries: readonly DueDelivery[]): void;
  /** Leaves deliveries that were expected or ready to a later read. */
  putBack(deliveries: readonly DueDelivery[]): void;
  /** Puts back everything that is ready. */
  discard(): void;
}

interface Batch {
  /** In reverse order. */
  readonly deliveries: DueDelivery[];
  /** How many it had at first. */
  readonly size: number;
  readonly expiry: NodeJS.Timeout;
}

const FIRST_BATCH = 8;
const MAX_BATCH = 500;
/** A delivery that was read this long ago may have been cancelled or erased since, so it is read again. */
const MAX_AGE_MS = MAX_STALE_MS;
/** Reading pauses at this many deliveries without a recorded outcome, so that one webhook cannot fill the worker. */
const MAX_HELD = 2_500;

export function createPrefetch(budget: MemoryBudget): Prefetch {
  const held = new Map<bigint, QueuePosition & Pick<DueDelivery, "orderKey">>();
  let batches: Batch[] = [];
  let batchSize = FIRST_BATCH;
  let dueAt = 0;
  let hasBacklog = false;
  /** Where the next read starts. While one is under way, only what has turned up since it began. */
  let from: QueuePosition | undefined = FRONT;
  /** The read under way, and the deliveries that have been expected since it began, which it may still return. */
  let reading: { readonly from: QueuePosition; readonly expected: Set<bigint> } | undefined;

  function wake(position?: QueuePosition): void {
    dueAt = 0;
    if (position !== undefined) rewind(position);
  }

  function rewind(position: QueuePosition): void {
    from = earlier(from ?? position, position);
  }

  function hold(deliveries: readonly DueDelivery[]): void {
    for (const { id, queuedAt, position, orderKey } of deliveries)
      held.set(id, { time: queuedAt, position, orderKey });
  }

  function accept(deliveries: readonly DueDelivery[]): void {
    if (deliveries.length === 0) return;
    for (const delivery of deliveries) budget.add(weigh(delivery));
    const expiry = setTimeout(expire, MAX_AGE_MS).unref();
    batches.push({ deliveries: deliveries.toReversed(), size: deliveries.length, expiry });
  }

  function putBack(deliveries: readonly DueDelivery[]): void {
    for (const { id, queuedAt, position } of deliveries) {
      held.delete(id);
      wake({ time: queuedAt, position });
      hasBacklog = true;
    }
  }

  // The size follows the endpoint's pace: it grows when a batch is used up, and shrinks to what was used of an expired one.
  function expire(): void {
    const { size, deliveries } = batches[0]!;
    batchSize = Math.max(1, size - deliveries.length);
    discard();
  }

  function discard(): void {
    for (const { deliveries, expiry } of batches) {
      clearTimeout(expiry);
      putBack(deliveries);
      for (const delivery of deliveries) budget.remove(weigh(delivery));
    }
    batches = [];
  }

  return {
    wake,
    accept,
    putBack,
    discard,
    get held() {
      return held.size;
    },
    get readAt() {
      // A fast endpoint gets its next batch while the last one is sent.
      const isLow = batches.length <= (batchSize > FIRST_BATCH ? 1 : 0);
      return isLow && reading === undefined && held.size < MAX_HELD ? dueAt : Infinity;
    },
    get isDue() {
      return reading !== undefined || dueAt <= performance.now();
    },
    take() {
      const [batch] = batches;
      if (batch === undefined) return undefined;
      const delivery = batch.deliveries.pop()!;
      budget.remove(weigh(delivery));
      if (batch.deliveries.length === 0) {
        clearTimeout(batch.expiry);
        batches.shift();
        batchSize = Math.min(Math.max(batchSize, 2 * batch.size), MAX_BATCH);
      }
      return delivery;
    },
    release(id, delayMs) {
      const released = held.get(id);
      held.delete(id);
      // The next delivery of its key is due again, at its old place in the queue.
      if (released !== undefined && released.orderKey !== null) wake(released);
      if (delayMs !== undefined) dueAt = Math.min(dueAt, performance.now() + delayMs);
    },
    beginRead(limit) {
      reading = { from: from!, expected: new Set() };
      [from, dueAt] = [undefined, Infinity];
      return { limit: Math.min(limit, batchSize), from: reading.from, skip: [...held.keys()] };
    },
    endRead(batch) {
      const read = reading!;
      reading = undefined;
      if (batch === undefined) return wake(read.from);
      rewind(batch.next);
      dueAt = Math.min(dueAt, performance.now() + (batch.nextDueMs ?? Infinity));
      hasBacklog = batch.nextDueMs === 0;
      // The database lets a key go on when its delivery is cancelled, but that delivery's request may still be in flight.
      const busyKeys = new Set(Array.from(held.values(), ({ orderKey }) => orderKey));
      busyKeys.delete(null);
      const ready = batch.ready.filter(
        ({ id, orderKey }) => !read.expected.has(id) && !busyKeys.has(orderKey),
      );
      hold(ready);
      accept(ready);
    },
    expect(deliveries) {
      if (hasBacklog || !budget.hasRoom || held.size >= MAX_HELD) return false;
      hold(deliveries);
      for (const { id } of deliveries) reading?.expected.add(id);
      return true;
    },
  };
}

function weigh({ stored }: DueDelivery): number {
  return weightOf(stored.event.data?.bytes.byteLength ?? 0);
}

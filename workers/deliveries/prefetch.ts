import { type DueBatch, type DueRequest } from "#postgres/deliveries/due.ts";
import { type DueDelivery } from "#postgres/deliveries/gate.ts";
import { earlier, FRONT, type QueuePosition } from "#postgres/deliveries/position.ts";

import { type MemoryBudget } from "./memory-budget.ts";
import { createReadyQueue } from "./ready-queue.ts";

/**
 * Decides when and where to read one subscription's queue, and hands out each due delivery once until it is released. It
 * does not use the database. A delivery is outstanding in both states, and reads leave it out:
 *
 * ```
 * endRead, offer ──▶ ready ──▶ taken ──▶ release
 *                      └──▶ put back for a later read
 * ```
 */
export interface Prefetch {
  readonly outstanding: number;
  /** When to read next, on the clock of `performance.now()`. Infinity while enough is ready or a read is under way. */
  readonly readAt: number;
  /** `take` would return a delivery. */
  readonly hasReady: boolean;
  /** Due deliveries may be waiting in the database. */
  readonly isDue: boolean;
  /** Notes that a delivery may have become due. `from` is its position in the queue, if reads may have passed it. */
  wake(from?: QueuePosition): void;
  /** Starts a read of at most `limit` deliveries. */
  beginRead(limit: number, isProbe: boolean): Omit<DueRequest, "key">;
  /** Ends the read. Without a batch, it counts as not made. */
  endRead(batch: DueBatch | undefined): void;
  /** Makes deliveries ready that were just committed. It refuses them if others are ahead, or a read may have found them. */
  offer(deliveries: readonly DueDelivery[]): boolean;
  /** The next delivery, if one is ready. */
  take(): DueDelivery | undefined;
  /** The outcome of this delivery is committed. If it is unfinished, it is due again in `delayMs`. */
  release(id: bigint, delayMs: number | undefined): void;
  /** Puts back everything that is ready. */
  discard(): void;
  /** The last read chose a probe, and nothing was taken or received from storing since. */
  readonly hasProbe: boolean;
}

interface Outstanding extends QueuePosition, Pick<DueDelivery, "orderKey"> {
  /** The id of a due delivery that waits for this one. Reads leave it out too, or they would find it again and again. */
  nextOfKey?: bigint;
}

/** Reading pauses at this many deliveries without a recorded outcome, so that one subscription cannot fill the worker. */
const MAX_OUTSTANDING = 2_500;

export function createPrefetch(budget: MemoryBudget): Prefetch {
  const outstanding = new Map<bigint, Outstanding>();
  const ready = createReadyQueue(budget, putBack);
  /** When the next read is due, and where it starts. During a read, these cover only what has turned up since it began. */
  let next: { at: number; from?: QueuePosition } = { at: 0, from: FRONT };
  /** The read under way, and the deliveries that have been offered since it began, which it may still return. */
  let reading: { readonly from: QueuePosition; readonly offered: Set<bigint> } | undefined;
  /** Due deliveries are known to wait in the database, and new ones must not overtake them. */
  let hasBacklog = false;
  let hasProbe = false;
  /**
   * The highest id that a read has returned. A read can find a new delivery before storing offers it, so
   * `offer` refuses ids up to this one, which may have been sent already.
   */
  let highestRead = 0n;
  /**
   * How many undeliverable deliveries the last read found. The next asks for twice as many, to get past an
   * expired backlog quickly.
   */
  let ended = 0;

  function schedule(at: number, from?: QueuePosition): void {
    next.at = Math.min(next.at, at);
    if (from !== undefined) next.from = earlier(next.from ?? from, from);
  }

  function track(deliveries: readonly DueDelivery[]): void {
    for (const { id, queuedAt, position, orderKey } of deliveries)
      outstanding.set(id, { time: queuedAt, position, orderKey });
  }

  function putBack(deliveries: readonly DueDelivery[]): void {
    for (const { id, queuedAt, position } of deliveries) {
      outstanding.delete(id);
      schedule(0, { time: queuedAt, position });
      hasBacklog = true;
    }
  }

  return {
    get outstanding() {
      return outstanding.size;
    },
    get readAt() {
      return ready.isLow && reading === undefined && outstanding.size < MAX_OUTSTANDING ? next.at : Infinity;
    },
    get hasReady() {
      return !ready.isEmpty;
    },
    get isDue() {
      return reading !== undefined || next.at <= performance.now();
    },
    get hasProbe() {
      return hasProbe;
    },
    wake: (from) => schedule(0, from),
    beginRead(limit, isProbe) {
      reading = { from: next.from!, offered: new Set() };
      next = { at: Infinity };
      hasProbe = isProbe;
      const size = Math.max(ready.batchSize, 2 * ended);
      const skip = [...outstanding.keys()];
      for (const { nextOfKey } of outstanding.values()) if (nextOfKey !== undefined) skip.push(nextOfKey);
      return { limit: Math.min(limit, size), from: reading.from, skip };
    },
    endRead(batch) {
      const { from, offered } = reading!;
      reading = undefined;
      if (batch === undefined) return schedule(0, from);
      schedule(performance.now() + (batch.nextDueMs ?? Infinity), batch.next);
      hasBacklog = batch.nextDueMs === 0;
      ended = batch.undeliverable.length;
      // The database lets a key go on when its delivery is cancelled, but that delivery's request may still be in flight.
      const busyKeys = new Map(Array.from(outstanding.values(), (each) => [each.orderKey, each]));
      busyKeys.delete(null);
      for (const { id, orderKey } of batch.ready)
        if (busyKeys.has(orderKey)) busyKeys.get(orderKey)!.nextOfKey = id;
      const found = batch.ready.filter(({ id, orderKey }) => !offered.has(id) && !busyKeys.has(orderKey));
      for (const { id } of found) if (id > highestRead) highestRead = id;
      track(found);
      ready.push(found);
    },
    offer(deliveries) {
      if (hasBacklog || !budget.hasRoom || outstanding.size >= MAX_OUTSTANDING) return false;
      if (deliveries.some(({ id }) => id <= highestRead || outstanding.has(id))) return false;
      for (const { id } of deliveries) reading?.offered.add(id);
      track(deliveries);
      ready.push(deliveries);
      hasProbe = false;
      return true;
    },
    take() {
      const delivery = ready.take();
      if (delivery !== undefined) hasProbe = false;
      return delivery;
    },
    release(id, delayMs) {
      const released = outstanding.get(id);
      outstanding.delete(id);
      // The next delivery of its key is due again, at its old place in the queue.
      if (released !== undefined && released.orderKey !== null) schedule(0, released);
      if (delayMs !== undefined) schedule(performance.now() + delayMs);
    },
    discard: () => ready.drop(),
  };
}

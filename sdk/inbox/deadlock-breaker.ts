import { within } from "../timers.ts";
import type { Driver } from "./driver.ts";
import type { FairSemaphore, Requester } from "./fair-semaphore.ts";

const CHECK_INTERVAL_MS = 1_000;
const SLOW_HANDLER_MS = 500;
// Together, these waits are shorter than the manual's connection timeout, so that a deadlock clears before it fails the
// handlers' queries.
const SPARE_WAIT_MS = 5_000;
/** A pool that can get an extra connection waits less for a spare one, because it also waits for the extra one. */
const EXTRA = { spareWaitMs: 4_000, replyWaitMs: 3_000 };
/** Measuring a pool takes its free connections for this long, so it happens less often each time that it finds no more. */
const MEASURE = { waitMs: 2_000, maxCount: 10, minDelayMs: 15_000, maxDelayMs: 900_000 };

/** A transaction of an inbox, as its connection limit sees it. */
export interface Holder extends Requester {
  /** Whether its handler is running. */
  isHandling(): boolean;
  /** Rolls it back, without using an attempt. */
  evict(): void;
}

/**
 * Clears the deadlock in which handlers hold all available connections, and wait for another one. The pool's size cannot rule
 * that out: the application may keep connections, as for LISTEN, and a pooler or the database may allow fewer.
 */
export interface DeadlockBreaker {
  /** How many handlers may run since the pool was found without a spare connection. */
  safeLimit(): number;
  /** Notes that a transaction has its connection, and evicts it if the limit has fallen too far meanwhile. */
  noteConnected(holder: Holder): void;
  /** Call it after a permit's release. After the last, it waits briefly for a running check, so that the pool can be closed. */
  noteEnded(holder: Holder): Promise<void>;
}

/** `max` returns how many handlers may run on a healthy pool. */
export function createDeadlockBreaker(
  driver: Driver,
  permits: FairSemaphore,
  max: () => number,
): DeadlockBreaker {
  /** The permitted transactions that have their connections, with the times at which they got them. */
  const connected = new Map<Holder, number>();
  let [safeLimit, measureAt, measureDelayMs] = [Infinity, 0, MEASURE.minDelayMs];
  let timer: ReturnType<typeof setInterval> | undefined;
  let checking: Promise<void> | undefined;

  function check(): void {
    const mayRaise = safeLimit < max() && permits.waitingCount > 0 && performance.now() >= measureAt;
    checking ??= (mayRaise ? raiseLimit() : clearDeadlock()).finally(() => (checking = undefined));
  }

  async function clearDeadlock(): Promise<void> {
    const [before, now] = [[...connected], performance.now()];
    const isSlow = before.some(([holder, since]) => holder.isHandling() && now - since >= SLOW_HANDLER_MS);
    // A single handler is never evicted, because it could then never finish on a pool of one.
    if (before.length < 2 || !isSlow) return;
    // If the handlers' transactions are the pool's only users, none of them is waiting for it.
    if (driver.countUsers?.() === before.length) return;
    const { extraConnection } = driver;
    if ((await probe(1, extraConnection ? EXTRA.spareWaitMs : SPARE_WAIT_MS)) > 0) return;
    safeLimit = Math.max(1, connected.size - 1);
    measureAt = performance.now() + measureDelayMs;
    // A busy pool cannot be told from a deadlock. An extra connection helps both, and repeats no handler.
    const hasExtra = await extraConnection?.open(EXTRA.replyWaitMs);
    if (connected.size === 0) extraConnection?.close();
    if (!hasExtra && before.every(([holder]) => connected.has(holder)))
      [...connected.keys()].findLast((holder) => holder.isHandling())?.evict();
  }

  /** An outage looks like a small pool. The limit rises only as far as the pool proves, so that a deadlock does not return. */
  async function raiseLimit(): Promise<void> {
    const proven = (await probe(Math.min(max() + 1 - connected.size, MEASURE.maxCount), MEASURE.waitMs)) - 1;
    measureDelayMs =
      proven > safeLimit ? MEASURE.minDelayMs : Math.min(2 * measureDelayMs, MEASURE.maxDelayMs);
    measureAt = performance.now() + measureDelayMs;
    safeLimit = Math.max(safeLimit, proven);
    permits.grant();
  }

  /** Takes up to `wanted` connections at once. It returns the most that were open together with the handlers', or 0 if it got none. */
  async function probe(wanted: number, waitMs: number): Promise<number> {
    let [spare, total] = [0, 0];
    let onFull: () => void;
    const enough = within(waitMs, new Promise<void>((resolve) => (onFull = resolve)));
    function hold(): Promise<void> {
      total = Math.max(total, ++spare + connected.size);
      if (spare === wanted) onFull();
      return enough;
    }
    const closing = new AbortController();
    const options = { timeoutMs: 2 * waitMs, closing: closing.signal };
    const ended = Promise.allSettled(Array.from({ length: wanted }, () => driver.transact(hold, options)));
    const inTime = await enough.then(() => total);
    if (inTime > 0) await within(waitMs, ended);
    closing.abort();
    return inTime;
  }

  return {
    safeLimit: () => safeLimit,
    noteConnected(holder) {
      if (connected.size >= safeLimit && !connected.has(holder)) return holder.evict();
      if (!permits.isHeldBy(holder)) return;
      connected.set(holder, performance.now());
      timer ??= setInterval(check, CHECK_INTERVAL_MS);
    },
    async noteEnded(holder) {
      if (connected.delete(holder)) driver.extraConnection?.close();
      if (permits.heldCount > 0) return;
      clearInterval(timer);
      timer = undefined;
      if (checking) await within(MEASURE.waitMs, checking);
    },
  };
}

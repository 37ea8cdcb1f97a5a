import { within } from "../waits.ts";
import type { Driver } from "./driver.ts";
import type { FairSemaphore, Requester } from "./fair-semaphore.ts";
import { probePool } from "./pool-probe.ts";

// Each handler runs in a transaction, which holds one connection. If handlers also query the pool directly, they can hold
// all its connections and wait for ever for another. The pool's size cannot rule that out: the application may keep
// connections, as for LISTEN, and a pooler or the database may allow fewer. So the breaker checks once a second.
//
// Take a pool of 10, of which the application keeps 2. The inbox would run 9 handlers, and 8 of them get a connection:
//
// 1. A handler is slow, so the breaker asks the pool for a spare connection. None comes within five seconds.
// 2. It lowers the limit to 7 handlers, which leaves one connection for their queries.
// 3. It frees the waiting handlers: with a connection beyond the pool's size if the library allows that, and otherwise by
//    rolling back the newest handler, which runs again later.
// 4. An outage looks just like a small pool. So while handlers wait for permits, the breaker sometimes measures the pool
//    again, and raises the limit to one less than the connections that it could hold at once.

const CHECK_INTERVAL_MS = 1_000;
const SLOW_HANDLER_MS = 500;

// The waits of one check add up to less than the manual's connection timeout, so that a deadlock clears before that timeout
// fails the handlers' queries.
const SPARE_WAIT_MS = 5_000;
/** If a pool can get an extra connection, the check waits less for a spare one, because it also waits for the extra one. */
const SPARE_WAIT_BEFORE_EXTRA_MS = 4_000;
const EXTRA_WAIT_MS = 3_000;

/** Measuring a pool keeps its free connections from the application for this long. */
const MEASURE_MS = 2_000;
/** The most spare connections that one measurement takes. */
const MAX_MEASURED = 10;
/** The delay before the next measurement. It doubles after each one that does not raise the limit. */
const MIN_MEASURE_DELAY_MS = 15_000;
const MAX_MEASURE_DELAY_MS = 900_000;

/** A transaction of an inbox, as its connection limit sees it. */
export interface Holder extends Requester {
  /** Whether its handler is running. */
  isHandling(): boolean;
  /** Rolls it back, without using an attempt. */
  evict(): void;
}

/** Clears the deadlock in which handlers hold all available connections, and wait for another one. */
export interface DeadlockBreaker {
  /** How many handlers may run at once. It is Infinity until the pool has been found without a spare connection. */
  safeLimit(): number;
  /** Notes that a transaction has its connection, and evicts it if the limit has fallen too far meanwhile. */
  noteConnected(holder: Holder): void;
  /** Call it after releasing a transaction's permit. After the last permit, it waits briefly for a running check, so that the pool can be closed. */
  noteEnded(holder: Holder): Promise<void>;
}

/** `max` returns how many handlers may run on a healthy pool. */
export function createDeadlockBreaker(
  driver: Driver,
  permits: FairSemaphore,
  max: () => number,
): DeadlockBreaker {
  /** The transactions that have a permit and a connection, with the time at which each got its connection. Oldest first. */
  const connected = new Map<Holder, number>();
  let safeLimit = Infinity;
  let nextMeasureAt = 0;
  let measureDelayMs = MIN_MEASURE_DELAY_MS;
  let timer: ReturnType<typeof setInterval> | undefined;
  let runningCheck: Promise<void> | undefined;

  function check(): void {
    if (runningCheck !== undefined) return;
    const isLimitInTheWay = safeLimit < max() && permits.waitingCount > 0;
    const mayMeasure = isLimitInTheWay && performance.now() >= nextMeasureAt;
    const work = mayMeasure ? raiseLimit() : clearDeadlock();
    runningCheck = work.finally(() => (runningCheck = undefined));
  }

  function mayBeDeadlocked(): boolean {
    // A single handler is never evicted, because it could then never finish on a pool of one.
    if (connected.size < 2) return false;
    const now = performance.now();
    const isAnySlow = [...connected].some(
      ([holder, connectedAt]) => holder.isHandling() && now - connectedAt >= SLOW_HANDLER_MS,
    );
    // If the handlers' transactions are the pool's only users, no query is waiting for a connection.
    return isAnySlow && driver.countUsers?.() !== connected.size;
  }

  async function clearDeadlock(): Promise<void> {
    if (!mayBeDeadlocked()) return;
    const suspects = [...connected.keys()];
    const { extraConnection } = driver;
    const spareWaitMs = extraConnection ? SPARE_WAIT_BEFORE_EXTRA_MS : SPARE_WAIT_MS;
    const hasSpare = (await probe(1, spareWaitMs)) > 0;
    if (hasSpare) return;
    safeLimit = Math.max(1, connected.size - 1);
    nextMeasureAt = performance.now() + measureDelayMs;

    // A busy pool cannot be told from a deadlock. An extra connection helps in both cases, and no handler has to run again.
    const hasExtra = await extraConnection?.open(EXTRA_WAIT_MS);
    // A transaction's end closes the extra connection, but all of them may have ended during that wait.
    if (connected.size === 0) extraConnection?.close();
    const hasAnyEnded = suspects.some((holder) => !connected.has(holder));
    if (hasExtra || hasAnyEnded) return;
    const newestHandler = [...connected.keys()].findLast((holder) => holder.isHandling());
    newestHandler?.evict();
  }

  /** The limit rises only as far as the pool proves, so that the deadlock does not return. */
  async function raiseLimit(): Promise<void> {
    const connectionsForMax = max() + 1;
    const wanted = Math.min(connectionsForMax - connected.size, MAX_MEASURED);
    const provenLimit = (await probe(wanted, MEASURE_MS)) - 1;
    const hasRisen = provenLimit > safeLimit;
    measureDelayMs = hasRisen ? MIN_MEASURE_DELAY_MS : Math.min(2 * measureDelayMs, MAX_MEASURE_DELAY_MS);
    nextMeasureAt = performance.now() + measureDelayMs;
    if (hasRisen) safeLimit = provenLimit;
    permits.grant();
  }

  function probe(wanted: number, waitMs: number): Promise<number> {
    return probePool(driver, { wanted, waitMs, countHeld: () => connected.size });
  }

  return {
    safeLimit: () => safeLimit,
    noteConnected(holder) {
      const isBeyondLimit = connected.size >= safeLimit && !connected.has(holder);
      if (isBeyondLimit) return holder.evict();
      if (!permits.isHeldBy(holder)) return;
      connected.set(holder, performance.now());
      timer ??= setInterval(check, CHECK_INTERVAL_MS);
    },
    async noteEnded(holder) {
      const wasConnected = connected.delete(holder);
      if (wasConnected) driver.extraConnection?.close();
      if (permits.heldCount > 0) return;
      clearInterval(timer);
      timer = undefined;
      if (runningCheck) await within(MEASURE_MS, runningCheck);
    },
  };
}

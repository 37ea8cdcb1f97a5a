import { createDeadlockBreaker, type DeadlockBreaker } from "./deadlock-breaker.ts";
import type { Driver } from "./driver.ts";
import { FairSemaphore } from "./fair-semaphore.ts";

/** The usual default, which is assumed for a pool whose size cannot be read. */
const USUAL_POOL_SIZE = 10;

/**
 * Leaves one of a pool's connections free, because a handler that also queries the pool would otherwise wait for ever.
 * The number of permits is the pool's size less one, unless a deadlock has shown that fewer connections are available.
 */
interface ConnectionLimit {
  readonly permits: FairSemaphore;
  readonly breaker: DeadlockBreaker;
  /** If the pool's size is unknown, a consumer's higher concurrency shows that it is larger than usual. */
  readonly noteConcurrency: (concurrency: number) => void;
}

const limits = new WeakMap<object, ConnectionLimit>();

/** Returns the limit that all inboxes on a driver's pool share. */
export function connectionLimitOf(driver: Driver): ConnectionLimit {
  if (limits.has(driver.pool)) return limits.get(driver.pool)!;
  let max = Math.max(1, (driver.poolSize ?? USUAL_POOL_SIZE) - 1);
  const permits: FairSemaphore = new FairSemaphore(() => Math.min(max, breaker.safeLimit()));
  const breaker = createDeadlockBreaker(driver, permits, () => max);
  function noteConcurrency(concurrency: number): void {
    if (driver.poolSize === undefined) max = Math.max(max, concurrency);
  }
  return limits.set(driver.pool, { permits, breaker, noteConcurrency }).get(driver.pool)!;
}

/** Spaces requests evenly. Times are milliseconds on any monotonic clock. */
export interface Pacer {
  /** How long the next request must wait; 0 if it may start now. */
  waitMs(now: number): number;
  /** A request started. No second ever has more than `perSecond` starts, rounded up. */
  started(now: number, perSecond: number): void;
}

/**
 * Timers fire late, so a request that starts up to this late does not delay the following ones. To stay
 * within the limit all the same, one second's requests are spread over 1,010 ms.
 */
const CATCH_UP_MS = 10;

export function createPacer(): Pacer {
  let next = -Infinity;
  return {
    waitMs: (now) => Math.max(0, next - now),
    started(now, perSecond) {
      if (perSecond !== Infinity)
        next = Math.max(next, now - CATCH_UP_MS) + (1_000 + CATCH_UP_MS) / perSecond;
    },
  };
}

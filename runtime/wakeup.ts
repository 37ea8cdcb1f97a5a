import { setTimeout as sleep } from "node:timers/promises";

/** Wakes a loop that looks from time to time. */
export interface Wakeup {
  readonly notify: () => void;
  /** Until it rings, the time (milliseconds) is over or the signal is raised. What rang since the last wait counts. Never rejects. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

/** A bell for one loop. */
export function createWakeup(): Wakeup {
  let notified = Promise.withResolvers<void>();
  return {
    notify: () => notified.resolve(),
    async wait(ms, signal) {
      const finished = new AbortController();
      const either = AbortSignal.any([signal, finished.signal]);
      await Promise.race([notified.promise, sleep(ms, undefined, { signal: either }).catch(() => undefined)]);
      finished.abort();
      notified = Promise.withResolvers();
    },
  };
}

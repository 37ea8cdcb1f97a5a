import { setTimeout as sleep } from "node:timers/promises";

/** Wakes a polling loop early. */
export interface Wakeup {
  readonly notify: () => void;
  /**
   * Resolves when `notify` is called, `ms` have passed or the signal is aborted. A notification since the previous wait
   * counts too. Never rejects.
   */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

/** Creates a wake-up signal for a single loop. */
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

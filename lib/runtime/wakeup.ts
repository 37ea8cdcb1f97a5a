/** Wakes a polling loop early. */
export interface Wakeup {
  readonly notify: () => void;
  /**
   * Resolves when `notify` is called, `ms` have passed or the signal is aborted. A notification since the previous wait
   * counts too. Returns whether there was one. Never rejects.
   */
  wait(ms: number, signal: AbortSignal): Promise<boolean>;
}

/** Creates a wake-up signal for a single loop. */
export function createWakeup(): Wakeup {
  let isNotified = false;
  let wake: (() => void) | undefined;
  return {
    notify() {
      isNotified = true;
      wake?.();
    },
    async wait(ms, signal) {
      if (!isNotified && !signal.aborted) {
        const { promise, resolve } = Promise.withResolvers<void>();
        const end = (): void => resolve();
        const timer = setTimeout(end, ms);
        wake = end;
        signal.addEventListener("abort", end);
        await promise;
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
      }
      const wasNotified = isNotified;
      isNotified = false;
      return wasNotified;
    },
  };
}

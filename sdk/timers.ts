/** The longest delay that setTimeout supports. A longer one fires immediately. */
export const MAX_TIMER_MS: number = 2 ** 31 - 1;

/** A timer handle, in Node.js or a browser. */
export type Timer = ReturnType<typeof setTimeout>;

/** A set of timers that can be cleared together, so that none outlives its owner. */
export interface Timers {
  set(ms: number, callback: () => void): Timer;
  clear(timer: Timer | undefined): void;
  clearAll(): void;
}

/** Creates an empty set of timers. */
export function createTimers(): Timers {
  const running = new Set<Timer>();
  const clear = (timer: Timer | undefined): void => {
    clearTimeout(timer);
    running.delete(timer!);
  };
  return {
    set(ms, callback) {
      const timer = setTimeout(
        () => {
          running.delete(timer);
          callback();
        },
        Math.min(ms, MAX_TIMER_MS),
      );
      running.add(timer);
      return timer;
    },
    clear,
    clearAll: () => running.forEach(clear),
  };
}

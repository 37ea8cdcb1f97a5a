import { MAX_TIMER_MS } from "../timers.ts";

// A publisher waits on a timer for more events to join a batch. In a test with fake timers, that wait would never end.
// And a timer of 0 ms takes at least 1 ms, which is as long as the call that it delays.

const globals = globalThis as { setImmediate?: (callback: () => void) => unknown };

/** How much later than its timer a backup fires, so that the backup never decides the size of a batch in production. */
const DELAY_MS = 50;

/**
 * Calls `callback` some time after `ms` of real time, unless a later call has replaced the callback by then. If `ms` is 0, it
 * also calls it at the end of this turn of the event loop.
 */
export type TimerBackup = (ms: number, callback: () => void) => void;

/** Creates a backup for one timer at a time. It keeps no process alive beyond the current turn. */
export function createTimerBackup(): TimerBackup {
  let latest: (() => void) | undefined;
  return function backUp(ms, callback) {
    if (ms === 0) globals.setImmediate?.(callback);
    const isRunning = latest !== undefined;
    latest = callback;
    // Fake timers leave AbortSignal.timeout alone. It cannot be cancelled, so only one runs at a time.
    if (isRunning) return;
    AbortSignal.timeout(Math.min(Math.ceil(ms) + DELAY_MS, MAX_TIMER_MS)).addEventListener("abort", () => {
      const waiting = latest!;
      latest = undefined;
      if (waiting === callback) callback();
      else backUp(ms, waiting);
    });
  };
}

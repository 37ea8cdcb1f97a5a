import { MAX_TIMER_MS } from "../timers.ts";

// A publisher waits on a timer for more events to join a batch. In a test with fake timers, that wait would never end.

/** How much later than its timer a backup fires, so that the backup never decides the size of a batch in production. */
const DELAY_MS = 50;

/** Calls `callback` some time after `ms` of real time, unless a later call has replaced the callback by then. */
export type TimerBackup = (ms: number, callback: () => void) => void;

/** Creates a backup for one timer at a time. It keeps no process alive. */
export function createTimerBackup(): TimerBackup {
  let latest: (() => void) | undefined;
  return function backUp(ms, callback) {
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

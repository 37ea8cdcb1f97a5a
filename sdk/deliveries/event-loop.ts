const SAMPLE_MS = 100;
/** A gap of this length between two samples means that the event loop was blocked. */
const BLOCKED_MS = 400;

/** Measures how long synchronous code keeps timers and network calls from running. */
export interface EventLoopWatch {
  /** How long the event loop has been blocked in all, including by the code that is running now. */
  readonly blockedMs: () => number;
  close(): void;
}

export function watchEventLoop(): EventLoopWatch {
  let sampledAt = performance.now();
  let totalMs = 0;
  function blockedMs(): number {
    const gapMs = performance.now() - sampledAt;
    if (gapMs >= BLOCKED_MS) [sampledAt, totalMs] = [sampledAt + gapMs, totalMs + gapMs];
    return totalMs;
  }
  const timer = setInterval(() => {
    blockedMs();
    sampledAt = performance.now();
  }, SAMPLE_MS);
  return { blockedMs, close: () => clearInterval(timer) };
}

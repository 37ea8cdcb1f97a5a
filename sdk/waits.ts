import { MAX_TIMER_MS } from "./timers.ts";

// Apart from timers.ts, because a page that only publishes and searches loads that whole file.

/** Resolves after a delay, or as soon as the signal aborts. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, Math.min(ms, MAX_TIMER_MS));
    signal?.addEventListener("abort", end);
    if (signal?.aborted === true) end();
  });
}

/** Settles as `promise` does, or resolves with undefined if that takes longer than `ms`. */
export function within<T>(ms: number, promise: Promise<T>): Promise<T | void> {
  const settled = new AbortController();
  return Promise.race([promise, pause(ms, settled.signal)]).finally(() => settled.abort());
}

import { setTimeout as sleep } from "node:timers/promises";
import { EventLogError } from "./errors.ts";

/** Awaits `work`, but rejects with an EventLogError on timeout or abort. `work` itself is not cancelled. */
export async function within<T>(
  ms: number,
  what: string,
  work: Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  const late = Promise.withResolvers<never>();
  const onAbort = (): void => late.reject(new EventLogError(`${what} was cancelled`));
  const timer = setTimeout(() => late.reject(new EventLogError(`${what}: no response within ${ms} ms`)), ms);
  if (signal?.aborted) onAbort();
  signal?.addEventListener("abort", onAbort);
  try {
    return await Promise.race([work, late.promise]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", onAbort);
  }
}

/** Exponential backoff from `initialMs` to `maxMs` for consecutive failures, reduced by up to 20% of jitter. */
export function backoff(failures: number, initialMs: number, maxMs: number): number {
  const full = Math.min(initialMs * 2 ** Math.max(0, failures - 1), maxMs);
  return Math.round(full * (0.8 + Math.random() * 0.2));
}

/** Sleeps, and returns early without an error if the signal is aborted. Does not keep the process alive. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { ref: false, signal }).catch(() => {});
}

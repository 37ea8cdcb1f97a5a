import { setTimeout as sleep } from "node:timers/promises";

import { type WeirError, weirErrorOf } from "../../sdk/index.ts";

const MAX_WAIT_MS = 60_000;

/** Repeats a call for up to a minute, as long as it fails with an error that `isRetried` accepts and that says when to retry. */
export async function withRetries<T>(
  isRetried: (error: WeirError) => boolean,
  call: () => Promise<T>,
): Promise<T> {
  const deadline = performance.now() + MAX_WAIT_MS;
  for (;;) {
    try {
      return await call();
    } catch (cause) {
      const error = weirErrorOf(cause);
      const waitMs = (error && isRetried(error) && error.retryAfterMs) || Infinity;
      if (performance.now() + waitMs > deadline) throw cause;
      await sleep(waitMs);
    }
  }
}

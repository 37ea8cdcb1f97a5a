import { type Database } from "../db/pool.ts";
import { type ProgressHints } from "./progress-hints.ts";

/** The channel on which a server says that a tail or receipt is waiting for progress. */
export const DEMAND_CHANNEL = "weir_progress_wanted";
/** How often a server repeats that, as long as hints arrive. */
export const DEMAND_INTERVAL_MS = 1_000;

const DEMAND_LASTS_MS = 3 * DEMAND_INTERVAL_MS;
const HINT_INTERVAL_MS = 1_000;

/**
 * Passes hints on at once while a server may be waiting for them, and otherwise once a second. The first after a pause is
 * never deferred, so a server that still waits can ask again.
 */
export function throttleHints(
  hints: ProgressHints,
  { listener }: Pick<Database, "listener">,
): ProgressHints & Disposable {
  const deferred = new Map<number, bigint>();
  let timer: NodeJS.Timeout | undefined;
  let wantedUntil = -Infinity;

  function flush(): void {
    clearTimeout(timer);
    timer = deferred.size > 0 ? setTimeout(flush, HINT_INTERVAL_MS).unref() : undefined;
    for (const [partition, nextOffset] of deferred) {
      // A server in this process can answer a hint at once, which calls this function again.
      deferred.delete(partition);
      hints.passed(partition, nextOffset);
    }
  }

  const listening = listener.on(DEMAND_CHANNEL, () => {
    wantedUntil = performance.now() + DEMAND_LASTS_MS;
    flush();
  });
  listening.open();
  return {
    passed(partition, nextOffset) {
      deferred.set(partition, nextOffset);
      const isWanted = performance.now() < wantedUntil || listener.quietSince === Infinity;
      if (timer === undefined || isWanted) flush();
    },
    [Symbol.dispose]() {
      clearTimeout(timer);
      listening.close();
    },
  };
}

import { type Logger } from "#runtime/log.ts";
import { SETTLE_MS } from "#runtime/periodic.ts";
import { JOBS_CHANNEL } from "../db/jobs.ts";
import { type Listener } from "../db/listener.ts";
import { createNotifier } from "../db/notifier.ts";
import { type Database } from "../db/pool.ts";

/** The PostgreSQL NOTIFY channel that announces checkpoint progress. */
export const PROGRESS_CHANNEL = "weir_progress";

/** Notifies listeners that checkpoints have advanced. */
export interface ProgressHints {
  /** Announces a committed checkpoint. Returns immediately and never throws. */
  passed(partition: number, nextOffset: bigint): void;
}

/** Sends `partition:offset` hints on the probe connection. Hints that fail are dropped, because listeners also poll. */
export function createProgressHints(
  db: Pick<Database, "probes" | "listener">,
  log: Pick<Logger, "debug">,
): ProgressHints {
  const notifier = createNotifier(db.probes, db.listener, PROGRESS_CHANNEL, (error) =>
    log.debug("Failed to send a progress hint", { error }),
  );
  return {
    passed: (partition, nextOffset) => notifier.send(`${partition}:${nextOffset}`, String(partition)),
  };
}

/**
 * Makes a new job, and the storing of events by any worker, count as activity of the listener. After a hint it does not listen
 * for more until a loop could next back off, so a busy installation is spared nearly all of them.
 */
export function listenForActivity(listener: Listener): Disposable {
  let pause: NodeJS.Timeout | undefined;
  const jobs = listener.on(JOBS_CHANNEL, () => {});
  const hints = listener.on(PROGRESS_CHANNEL, (payload) => {
    if (payload === undefined) return;
    hints.close();
    pause = setTimeout(() => hints.open(), SETTLE_MS - 1_000);
  });
  jobs.open();
  hints.open();
  return {
    [Symbol.dispose]() {
      clearTimeout(pause);
      hints.close();
      jobs.close();
    },
  };
}

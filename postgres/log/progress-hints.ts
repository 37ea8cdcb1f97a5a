import { type Logger } from "#runtime/log.ts";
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
export function createProgressHints(db: Pick<Database, "probes">, log: Pick<Logger, "debug">): ProgressHints {
  const notifier = createNotifier(db.probes, PROGRESS_CHANNEL, (error) =>
    log.debug("Failed to send a progress hint", { error }),
  );
  return {
    passed: (partition, nextOffset) => notifier.send(`${partition}:${nextOffset}`, String(partition)),
  };
}

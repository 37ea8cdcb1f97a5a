import { setTimeout as sleep } from "node:timers/promises";

import { type Logger } from "#runtime/log.ts";
import { type Database } from "../db/pool.ts";

/** The PostgreSQL NOTIFY channel that announces checkpoint progress. */
export const PROGRESS_CHANNEL = "weir_progress";

/** Notifies listeners that checkpoints have advanced. */
export interface ProgressHints {
  /** Announces a committed checkpoint. Returns immediately and never throws. */
  passed(partition: number, nextOffset: bigint): void;
}

/** The minimum time between NOTIFY statements. */
const INTERVAL_MS = 25;

// Sent after the batch's transaction, because NOTIFY holds a server-wide lock until commit. A lost hint costs at most
// one poll interval, so the commit need not wait for the disk.
const NOTIFY = `select set_config('synchronous_commit', 'off', true), pg_notify('${PROGRESS_CHANNEL}', hint) from unnest($1::text[]) as hint`;

/**
 * Sends `partition:offset` hints on the probe connection: the first immediately, then coalesced every 25 ms. Hints that
 * fail are dropped, because listeners also poll.
 */
export function createProgressHints(db: Pick<Database, "probes">, log: Pick<Logger, "debug">): ProgressHints {
  const pending = new Map<number, bigint>();
  let isSending = false;

  async function send(): Promise<void> {
    isSending = true;
    while (pending.size > 0) {
      const hints = Array.from(pending, ([partition, offset]) => `${String(partition)}:${String(offset)}`);
      pending.clear();
      const interval = sleep(INTERVAL_MS, undefined, { ref: false });
      await db.probes
        .query({ name: "progress.notify", text: NOTIFY, values: [hints] })
        .catch((error: unknown) => log.debug("Failed to send a progress hint", { error }));
      await interval;
    }
    isSending = false;
  }

  return {
    passed(partition, nextOffset) {
      pending.set(partition, nextOffset);
      if (!isSending) void send();
    },
  };
}

import { findErasedRepeats } from "#postgres/erasures/repeats.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { deleteEntriesOfRecords } from "#postgres/outbox/retention.ts";

import { type ErasureOptions } from "./options.ts";

/** Rounds overlap, because a duplicate's row commits later than its time says, and its entry can be marked later still. */
const OVERLAP_MS = 5 * 60_000;

/**
 * Creates a step that deletes the published entries that have proved to be duplicates of erased events since it last
 * succeeded. They hold what was erased, and a restore could bring it back. An outbox that fails does not hold up the others.
 *
 * @param retentionMs how long an outbox keeps published entries. The first round looks that far back.
 */
export function createRepeatCleanup(
  { db, outboxes, log }: Pick<ErasureOptions, "db" | "outboxes" | "log">,
  retentionMs: number,
): (signal: AbortSignal) => Promise<void> {
  let cleanAt = -Infinity;
  return async (signal) => {
    const startedAt = performance.now();
    const reachable = new Set(outboxes.values());
    for await (const records of findErasedRepeats(
      db,
      Math.min(startedAt - cleanAt, retentionMs) + OVERLAP_MS,
    )) {
      for (const outbox of reachable) {
        if (signal.aborted) return;
        try {
          await deleteEntriesOfRecords(outbox, records);
        } catch (error) {
          if (!(error instanceof OutboxError)) throw error;
          log.warn("Deleting the repeats of erased events from an outbox failed and will be retried", {
            outbox: outbox.id,
            error,
          });
          reachable.delete(outbox);
        }
      }
    }
    if (reachable.size === outboxes.size) cleanAt = startedAt;
  };
}

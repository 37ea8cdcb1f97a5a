import { type StoredEvent } from "#core/event.ts";
import { classify } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { chunkBySize } from "./event-values.ts";
import { insertEvents } from "./events.ts";

/** Implements `EventWriter.rejectionOf`. */
export function rejectionOf(error: unknown): string | undefined {
  return error instanceof Error && classify(error) === "data"
    ? `PostgreSQL rejected it: ${error.message}`
    : undefined;
}

/**
 * Finds the events that PostgreSQL rejects with a data error, by trial inserts that are rolled back. When a COPY error
 * names the failing row, the search jumps to it; otherwise it bisects. The signal is checked between statements.
 *
 * @throws any other PostgreSQL or connection error.
 */
export async function findRejected(
  db: Database,
  events: readonly StoredEvent[],
  signal: AbortSignal,
): Promise<ReadonlyMap<StoredEvent, string>> {
  const rejected = new Map<StoredEvent, string>();
  await transaction(db, async (tx) => {
    await tx.query({ text: "savepoint nothing" });
    // Each trial is twice as long as the current streak of accepted events: short if most are rejected, long if few
    // are.
    let [next, size, streak] = [0, events.length, 0];
    while (next < events.length) {
      signal.throwIfAborted();
      const [chunk = []] = chunkBySize(events.slice(next, next + size));
      const error = await tryInsert(tx, chunk);
      const row = error && failedCopyRow(error);
      const accepted = error === undefined ? chunk.length : Math.min(row ?? 0, chunk.length - 1);
      next += accepted;
      streak += accepted;
      if (error === undefined) size = 2 * streak;
      else if (chunk.length > 1) size = row === undefined ? chunk.length >> 1 : 1;
      else {
        rejected.set(chunk[0]!, rejectionOf(error)!);
        next += 1;
        size = Math.max(1, 2 * streak);
        streak = 0;
      }
    }
    await tx.query({ text: "rollback to savepoint nothing" });
  });
  return rejected;
}

/** Inserts events. On a data error, inserts none of them and returns the error. */
async function tryInsert(tx: Tx, events: readonly StoredEvent[]): Promise<Error | undefined> {
  await tx.query({ text: "savepoint tried" });
  try {
    await insertEvents(tx, events);
    await tx.query({ text: "release savepoint tried" });
    return undefined;
  } catch (error) {
    if (classify(error) !== "data" || !(error instanceof Error)) throw error;
    // Rolling back keeps the savepoint, so release it too.
    await tx.query({ text: "rollback to savepoint tried; release savepoint tried" });
    return error;
  }
}

/**
 * The zero-based row at which a COPY failed; undefined if the error names no row or is not in English. This is only a
 * hint: earlier rows bound for another table partition may not have been indexed yet, and can still fail in a later
 * insert.
 */
function failedCopyRow(error: Error): number | undefined {
  const where = "where" in error ? /^COPY [^,]+, line (\d+)/m.exec(String(error.where)) : null;
  return where === null ? undefined : Number(where[1]) - 1;
}

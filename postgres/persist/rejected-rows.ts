import { type StoredEvent } from "#core/event.ts";

import { chunkBySize } from "./event-values.ts";
import { insertEvents } from "./events.ts";
import { classify } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";

/**
 * Which events PostgreSQL refuses for their own sake, each with its error: those of which an insert alone fails as "data".
 * Tries them in one transaction that leaves nothing behind. Of a copy PostgreSQL says which row it refuses, so that what
 * stands before is not tried again; where it does not say, by halves. The signal ends it between two statements.
 *
 * @throws what PostgreSQL or the connection said otherwise.
 */
export async function findRejected(
  db: Database,
  events: readonly StoredEvent[],
  signal: AbortSignal,
): Promise<ReadonlyMap<StoredEvent, Error>> {
  const rejected = new Map<StoredEvent, Error>();
  await transaction(db, async (tx) => {
    await tx.query({ text: "savepoint nothing" });
    // As many are tried as were good in a row before, twice: a few where all are refused, all where hardly any is.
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
        rejected.set(chunk[0]!, error);
        next += 1;
        size = Math.max(1, 2 * streak);
        streak = 0;
      }
    }
    await tx.query({ text: "rollback to savepoint nothing" });
  });
  return rejected;
}

/** Inserts events; answers why they were refused, and then none of them is there. */
async function tryInsert(tx: Tx, events: readonly StoredEvent[]): Promise<Error | undefined> {
  await tx.query({ text: "savepoint tried" });
  try {
    await insertEvents(tx, events);
    await tx.query({ text: "release savepoint tried" });
    return undefined;
  } catch (error) {
    if (classify(error) !== "data" || !(error instanceof Error)) throw error;
    // Of the outer savepoints of this name the innermost counts.
    await tx.query({ text: "rollback to savepoint tried; release savepoint tried" });
    return error;
  }
}

/**
 * The row at which a COPY failed, counted from 0; undefined where PostgreSQL names none, or in another language. It is a hint:
 * rows before it that go to another month may not have met its indexes yet. Whoever inserts the rest finds those.
 */
function failedCopyRow(error: Error): number | undefined {
  const where = "where" in error ? /^COPY [^,]+, line (\d+)/m.exec(String(error.where)) : null;
  return where === null ? undefined : Number(where[1]) - 1;
}

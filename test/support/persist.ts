import { type Database } from "#postgres/db/pool.ts";
import { type Claim } from "#postgres/persist/claims.ts";
import { type Batch, commitBatches, type PersistResult } from "#postgres/persist/commit.ts";
import { createEventStore } from "#postgres/store/index.ts";

/** Commits one batch to PostgreSQL's event store, in a transaction of its own. */
export async function persistBatch(db: Database, claim: Claim, batch: Batch): Promise<PersistResult> {
  const [result] = await commitBatches(db, createEventStore(db), [{ claim, batch }]);
  return result!;
}

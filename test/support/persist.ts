import { type Logger } from "#runtime/log.ts";
import { createTelemetry, type Telemetry } from "#runtime/telemetry.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Claim } from "#postgres/persist/claims.ts";
import { type Batch, commitBatches, type PersistResult } from "#postgres/persist/commit.ts";
import { createEventStore, createStoreMaintenance } from "#postgres/store/index.ts";
import { silentLogger } from "./logger.ts";

/** Commits one batch to PostgreSQL's event store, in a transaction of its own. */
export async function persistBatch(db: Database, claim: Claim, batch: Batch): Promise<PersistResult> {
  const [result] = await commitBatches(db, createEventStore(db), [{ claim, batch }]);
  return result!;
}

/** The maintenance of PostgreSQL's event store. It creates no partitions for past months, and rolls up often. */
export function storeMaintenance(
  db: Database,
  log: Logger = silentLogger,
  telemetry: Telemetry = createTelemetry(log),
): StoreMaintenance {
  return createStoreMaintenance({ db, telemetry, log, timeBehindMs: 0, maxPartitions: 100, intervalMs: 50 });
}

import { type Logger } from "#runtime/log.ts";
import { createTelemetry, type Telemetry } from "#runtime/telemetry.ts";
import { type Age } from "#core/store/age.ts";
import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Claim } from "#postgres/consumers/claims.ts";
import { type Batch, commitBatches, type PersistResult } from "#postgres/persist/commit.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { expireEvents, type Expiry } from "../../workers/retention/expire.ts";
import { createEventStore, createStoreMaintenance } from "#event-store/postgres/index.ts";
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
  retention?: Age,
): StoreMaintenance<Tx> {
  return createStoreMaintenance({
    db,
    telemetry,
    log,
    retention,
    readRetention: async () => ({ age: retention, drop: true }),
    timeBehindMs: 0,
    maxPartitions: 100,
    intervalMs: 50,
  });
}

/** Drops what has expired by `cutoff`, as retention does while Kafka still has every record. Default: PostgreSQL's store. */
export function expire(
  db: Database,
  cutoff: Date,
  { drop = true, ...options }: Partial<Expiry> & { readonly drop?: boolean } = {},
): Promise<void> {
  return expireEvents({ ...expiryOf(db, cutoff), ...options }, drop);
}

/** The parameters with which retention removes what has expired by `cutoff` from PostgreSQL's store. */
export function expiryOf(db: Database, cutoff: Date): Expiry {
  return {
    db,
    store: storeMaintenance(db),
    events: createEventStore(db),
    cutoff,
    log: { topic: "", starts: new Map() },
    signal: new AbortController().signal,
  };
}

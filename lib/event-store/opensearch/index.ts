import { type EventStore } from "#core/store/store.ts";
import { type Database, statementTimeoutOf } from "#postgres/db/pool.ts";
import { onOneConnection } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { createEventStore, throwReadError } from "../postgres/index.ts";
import { type Cluster } from "./cluster.ts";
import { readRetained, readUsage } from "./maintenance/usage.ts";
import { createOpenSearchReader, type ReaderOptions } from "./reader.ts";
import { createOpenSearchWriter, type WriterOptions } from "./writer.ts";

export { createOpenSearchMaintenance } from "./maintenance/maintenance.ts";

/** Options for {@link createOpenSearchStore}. */
export interface StoreOptions extends Pick<ReaderOptions, "minEvents">, WriterOptions {}

/** Creates the store on a cluster. Its reads have the time limit of the pool's statements. */
export function createOpenSearchStore(
  cluster: Cluster,
  db: Database,
  options: StoreOptions = {},
): EventStore<Tx> {
  const timeoutMs = statementTimeoutOf(db);
  const reader = { cluster, db: db.pool, timeoutMs };
  const postgres = createEventStore(db);
  return {
    ...createOpenSearchReader(cluster, db, { ...options, timeoutMs }),
    ...createOpenSearchWriter(cluster, db, options),
    logProgress: (source) => postgres.logProgress(source),
    onOneServer: (read, signal) =>
      onOneConnection(db, (one) => read(createOpenSearchStore(cluster, one, options)), signal).catch(
        throwReadError,
      ),
    logFloor: (...rest) => postgres.logFloor(...rest),
    retained: async (...rest) => ({ ...(await postgres.retained(...rest)), since: await readRetained(db) }),
    async usage(signal) {
      // A move leaves PostgreSQL's detached partitions where they are.
      const [own, { detached }] = [await readUsage(reader, signal), await postgres.usage(signal)];
      return {
        ...own,
        detached: { count: own.detached.count + detached.count, bytes: own.detached.bytes + detached.bytes },
      };
    },
  };
}

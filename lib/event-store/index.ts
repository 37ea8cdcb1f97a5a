import { type StoreMaintenance } from "#core/store/maintenance.ts";
import { type EventStore } from "#core/store/store.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Logger } from "#runtime/log.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { openCluster } from "./opensearch/cluster.ts";
import { findIndexProblem, type IndexProblem } from "./opensearch/diagnose.ts";
import { compareAllGroups, type GroupComparison } from "./opensearch/groups/compare.ts";
import { type ClusterHealth, readHealth } from "./opensearch/health.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "./opensearch/index.ts";
import { checkForLosses } from "./opensearch/maintenance/losses.ts";
import { createEventStore, createStoreMaintenance } from "./postgres/index.ts";

export {
  acknowledgeIndexLosses,
  type IndexLoss,
  listIndexLosses,
} from "./opensearch/catalog/event-counts.ts";
export { describeUnerasedCopy } from "./opensearch/catalog/move.ts";
export { discardGroups, type GroupProgress, readGroupProgress } from "./opensearch/groups/state.ts";
export { type ClusterHealth } from "./opensearch/health.ts";
export { countMissing, describeIndexLosses, describeLostEvents } from "./opensearch/maintenance/losses.ts";
export { SEARCH_SETTINGS } from "./postgres/index.ts";

type MaintenanceOptions = Parameters<typeof createStoreMaintenance>[0];

/** The event store that a process is configured for. Its pools need the settings of `sessionSettingsOf`. */
export interface StoreProvider extends AsyncDisposable {
  /** Returns the store on the connections of a pool. One that serves searches needs {@link SEARCH_SETTINGS}. */
  readonly storeOn: (
    db: Database,
    options?: Pick<MaintenanceOptions, "retention" | "facetExtensions">,
  ) => EventStore<Tx>;
  readonly createMaintenance: (options: MaintenanceOptions) => StoreMaintenance<Tx>;
  /** Absent if PostgreSQL keeps the events. It never rejects. */
  readonly clusterHealth?: () => Promise<ClusterHealth>;
  /** Absent if PostgreSQL keeps the events. See {@link findIndexProblem}. */
  readonly findIndexProblem?: (db: Database) => Promise<IndexProblem | undefined>;
  /** Absent if PostgreSQL keeps the events. See {@link compareAllGroups}. */
  readonly compareGroups?: (db: Database, signal: AbortSignal) => Promise<GroupComparison>;
  /** Absent if PostgreSQL keeps the events. See {@link checkForLosses}. */
  readonly checkForLosses?: (db: Database, log: Logger, signal: AbortSignal) => Promise<void>;
}

/** Chooses OpenSearch if it is configured, and otherwise PostgreSQL. Neither needs to be available yet. */
export async function openStoreProvider(opensearch: OpenSearchConfig | undefined): Promise<StoreProvider> {
  if (opensearch === undefined) {
    return {
      storeOn: (db) => createEventStore(db),
      createMaintenance: createStoreMaintenance,
      async [Symbol.asyncDispose]() {},
    };
  }
  const cluster = await openCluster(opensearch);
  return {
    storeOn: (db, options) => createOpenSearchStore(cluster, db, options),
    createMaintenance: (options) => createOpenSearchMaintenance({ ...options, cluster }),
    clusterHealth: () => readHealth(cluster),
    findIndexProblem: (db) => findIndexProblem(cluster, db),
    compareGroups: (db, signal) => compareAllGroups(cluster, db, signal),
    checkForLosses: (...rest) => checkForLosses(cluster, ...rest),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

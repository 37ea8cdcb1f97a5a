import { once } from "node:events";

import { type Job, type StoreMaintenance } from "#core/store/maintenance.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { spanOf } from "../index-ranges.ts";
import { finishRemovals } from "../indices.ts";
import { listOffsets, removePeriod, retentionTime } from "./retention.ts";
import { readSizes } from "./usage.ts";

/** Options for {@link createOpenSearchMaintenance}. */
export interface MaintenanceOptions {
  readonly cluster: Cluster;
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

const HOUR_MS = 3_600_000;

/** OpenSearch keeps its indices fast by itself. */
const IDLE: Job = {
  unhealthyReason: undefined,
  run: async (signal) => void (signal.aborted || (await once(signal, "abort"))),
};

/** Removes expired indices, and the bytes of erased events. */
export function createOpenSearchMaintenance({
  cluster,
  db,
  telemetry,
  log,
}: MaintenanceOptions): StoreMaintenance<Tx> {
  let indices: number | undefined;
  telemetry.observe("weir.opensearch.indices", () => (indices === undefined ? [] : [[{}, indices]]));
  const countIndices = async (): Promise<void> => void (indices = (await listIndices(db.pool)).length);

  return {
    // Writing creates the indices that it needs.
    prepare: async () => {},
    retentionTime: (clock) => retentionTime(cluster, db, clock),
    listExpired: async (cutoff) =>
      (await listIndices(db.pool)).map(spanOf).filter(({ before }) => before <= cutoff.getTime()),
    listOffsets: (...rest) => listOffsets(cluster, ...rest),
    async remove(period, removal, signal) {
      const index = await removePeriod(cluster, db, period, removal, signal);
      if (index === undefined) return;
      const outcome = removal.drop ? "dropped" : "detached";
      log.scope("maintain").info("Retention removed an index", { index, outcome });
      telemetry.count("weir.store.retention.partitions", { outcome });
    },
    tasks: [
      { name: "counting indices", everyMs: 0, run: countIndices },
      { name: "finishing the removal of indices", everyMs: 0, run: () => finishRemovals(cluster, db) },
      { name: "expunging erased events", everyMs: HOUR_MS, run: (_, signal) => expunge(cluster, signal) },
    ],
    upkeep: IDLE,
    indexing: IDLE,
  };
}

/** Starts merging the segments that have replaced documents. The cluster finishes that in the background. */
async function expunge(cluster: Cluster, signal: AbortSignal): Promise<void> {
  for (const { index, hasAlias, replaced } of await readSizes(cluster, signal)) {
    if (!hasAlias || replaced === 0) continue;
    // Until a flush, the transaction log has the old content, and merges keep it for recovering replicas.
    await cluster.request({ method: "POST", path: `/${index}/_flush` }, signal);
    const query = { only_expunge_deletes: true, wait_for_completion: false };
    await cluster.request({ method: "POST", path: `/${index}/_forcemerge`, query }, signal);
  }
}

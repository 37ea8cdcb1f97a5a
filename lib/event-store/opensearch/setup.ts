import { type Age } from "#core/store/age.ts";
import { endEntry, startEntry } from "#postgres/audit/entries.ts";
import { type Database } from "#postgres/db/pool.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";

import { type IndexRange, listIndices } from "./catalog/indices.ts";
import { chooseOpenSearch, describeMismatch, readStoreChoice } from "../installation.ts";
import { readMove } from "./catalog/move.ts";
import { type Cluster } from "./cluster.ts";
import { findIndexProblem, findMissingShards } from "./diagnose.ts";
import { ClusterUnavailableError } from "./errors.ts";
import {
  compareIndices,
  createAliasedIndex,
  createUpcomingIndices,
  readAliases,
  recordExistingIndices,
} from "./indices.ts";
import { assertOwn, isOwn, listNames, markIndices, readClusterIndices } from "./marks.ts";
import { recordShortIndices } from "./short/recovery.ts";
import { layoutOf } from "./writer.ts";

/** Options for {@link setUpOpenSearch}. */
export interface SetUpOptions {
  /** Decides how long the first index is. */
  readonly retention?: Age | undefined;
  /** Makes every index with the prefix this installation's, whatever its mark. */
  readonly takeOver?: boolean | undefined;
  /** Creates the listed indices that the cluster lacks again, empty. */
  readonly acceptLoss?: boolean | undefined;
}

/**
 * Makes the cluster the store of an installation that has no events yet. Then makes PostgreSQL's list of indices and the
 * cluster agree, in case either was restored. Safe to run again, and from several processes at once.
 *
 * @throws OperatorError if the installation has another store, or if an index is lost or another installation's.
 * @throws StoreUnavailableError if the cluster is not ready.
 */
export async function setUpOpenSearch(
  cluster: Cluster,
  db: Database,
  log: Logger,
  { retention, takeOver, acceptLoss }: SetUpOptions = {},
): Promise<void> {
  const { config } = cluster;
  let installed = await readStoreChoice(db.pool);
  if (installed === undefined && (await readMove(db.pool)) === undefined) {
    if (!takeOver) assertOwn(await readClusterIndices(cluster, db.pool));
    await assertEnoughNodes(cluster);
    installed = await chooseOpenSearch(db, config);
  }
  if (installed === undefined) {
    throw new OperatorError(
      `This installation has stored events in PostgreSQL. Unset WEIR_OPENSEARCH_URL, or move them with \`${weirCommand("store move")}\`. ` +
        `If \`${weirCommand("start")}\` runs it, pass --opensearch --move.`,
    );
  }
  const mismatch = describeMismatch(installed, config);
  if (mismatch !== undefined) throw new OperatorError(mismatch);

  const { found, lost } = await compareIndices(cluster, db);
  if (!takeOver) assertOwn(found);
  if (lost.length > 0 && !acceptLoss) {
    throw new OperatorError(
      `OpenSearch lacks indices of this installation: ${listNames(lost)}. Check WEIR_OPENSEARCH_URL, or restore them from a snapshot, with their aliases. ` +
        `To create them again without their events, run \`${weirCommand("migrate --accept-loss")}\`. See docs/operating/opensearch.md#repair.`,
    );
  }
  await markIndices(
    cluster,
    db.pool,
    found.filter(({ owner }) => owner === "unmarked"),
  );
  const taken = found.filter((each) => !isOwn(each));
  await audited(db, "--take-over", taken, async () => {
    await markIndices(cluster, db.pool, taken);
    log.warn("Indices were taken over", { indices: listNames(taken) });
  });
  await recordExistingIndices(cluster, db);
  await audited(db, "--accept-loss", lost, async () => {
    for (const index of lost) await createAliasedIndex(cluster, db, index);
    log.error(
      `Lost indices were created again, empty. Run \`${weirCommand("audit")}\` to see what is missing`,
      { indices: listNames(lost) },
    );
  });
  await recordShortIndices(cluster, db);
  // The first index claims the prefix, so that a second database is stopped before either has an event.
  if (found.length + lost.length === 0)
    await createUpcomingIndices(cluster, db, layoutOf(cluster, retention));
  // Weir must still start, because it accepts events meanwhile, and because the repair needs it.
  const problem = await findMissingShards(cluster)
    .then((shards) => shards ?? findIndexProblem(cluster, db))
    .catch((error: unknown) => void log.warn("The OpenSearch indices could not be checked", { error }));
  if (problem !== undefined) return log.warn(`${problem.message} ${problem.remedy}`);
  log.info("OpenSearch is ready", {
    indexPrefix: config.indexPrefix,
    indices: (await listIndices(db.pool)).length,
  });
}

/** Does what a flag allows for these indices, if there are any, and records it in the audit log. */
async function audited(
  db: Database,
  flag: string,
  indices: readonly IndexRange[],
  work: () => Promise<void>,
): Promise<void> {
  if (indices.length === 0) return;
  const detail = { indices: indices.map(({ name }) => name) };
  const entry = { principal: "weir migrate", method: `migrate ${flag}`, resource: "", dryRun: false, detail };
  const id = await startEntry(db, entry);
  await work();
  await endEntry(db, id, "OK", {});
}

/** Checks that a move can begin to use the cluster. It throws like {@link setUpOpenSearch}. */
export async function assertCanBegin(cluster: Cluster): Promise<void> {
  if ((await readAliases(cluster)).size > 0) {
    throw new OperatorError(
      `OpenSearch has indices with the prefix ${cluster.config.indexPrefix} that this database does not know. Choose another WEIR_OPENSEARCH_INDEX_PREFIX, or delete them.`,
    );
  }
  await assertEnoughNodes(cluster);
}

async function assertEnoughNodes(cluster: Cluster): Promise<void> {
  if (cluster.config.replicas === 0) return;
  const health = await cluster.request<{ number_of_data_nodes: number }>({
    method: "GET",
    path: "/_cluster/health",
  });
  if (health.number_of_data_nodes < 2)
    throw new ClusterUnavailableError(
      "Replicas need a second data node. Add one, or set WEIR_OPENSEARCH_REPLICAS=0.",
    );
}

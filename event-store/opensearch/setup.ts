import { type Database } from "#postgres/db/pool.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";

import { listIndices } from "./catalog/indices.ts";
import { chooseOpenSearch, describeMismatch, readStoreChoice } from "../installation.ts";
import { readMove } from "./catalog/move.ts";
import { type Cluster } from "./cluster.ts";
import { ClusterUnavailableError } from "./errors.ts";
import { createAliasedIndex, readAliases, recordExistingIndices } from "./indices.ts";

/**
 * Makes the cluster the store of an installation that has no events yet. Then makes PostgreSQL's list of indices and the
 * cluster agree, in case either was restored. Safe to run again, and from several processes at once.
 *
 * @throws OperatorError if the installation has another store, or StoreUnavailableError if the cluster is not ready.
 */
export async function setUpOpenSearch(cluster: Cluster, db: Database, log: Logger): Promise<void> {
  const { config } = cluster;
  let installed = await readStoreChoice(db.pool);
  if (installed === undefined && (await readMove(db.pool)) === undefined) {
    await assertCanBegin(cluster);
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

  await recordExistingIndices(cluster, db);
  const indices = await listIndices(db.pool);
  const existing = await readAliases(cluster);
  for (const { name } of indices.filter((each) => !existing.has(each.name))) {
    await createAliasedIndex(cluster, name);
    log.error(
      `A lost index was created again, empty. Run \`${weirCommand("audit")}\` to see what is missing`,
      {
        index: name,
      },
    );
  }
  log.info("OpenSearch is ready", { indexPrefix: config.indexPrefix, indices: indices.length });
}

/** Checks that an installation can begin to use the cluster. It throws like {@link setUpOpenSearch}. */
export async function assertCanBegin(cluster: Cluster): Promise<void> {
  if ((await readAliases(cluster)).size > 0) {
    throw new OperatorError(
      `OpenSearch has indices with the prefix ${cluster.config.indexPrefix} that this database does not know. Choose another WEIR_OPENSEARCH_INDEX_PREFIX, or delete them.`,
    );
  }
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

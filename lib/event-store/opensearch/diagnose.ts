import { type Database } from "#postgres/db/pool.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { type Cluster, openCluster } from "./cluster.ts";
import { checkClusterSettings, checkShardSize } from "./diagnose-limits.ts";
import { readHealth } from "./health.ts";
import { compareIndices } from "./indices.ts";
import { readSizes } from "./maintenance/usage.ts";
import { describeOthers, listNames } from "./marks.ts";

/** What is wrong with indices, and what to do. */
export type IndexProblem = Readonly<Record<"message" | "remedy", string>>;

const SUPPORTED_VERSION = 3;
const TIMEOUT_MS = 5_000;
const RUNBOOK = "See docs/operating/runbook.md#opensearch-is-unavailable.";

/**
 * Checks the cluster. It changes nothing.
 *
 * @param db the database of the installation that uses it. Without one, the indices are not checked.
 */
export async function diagnoseOpenSearch(
  config: OpenSearchConfig,
  db: Database | undefined,
): Promise<readonly Finding[]> {
  await using connection = await openCluster(config);
  const cluster = withTimeout(connection, TIMEOUT_MS);
  const health = await readHealth(cluster, (error) => (error as Error).message);
  if (health.status === "unreachable") {
    const remedy = "Check the WEIR_OPENSEARCH_ settings, and that this machine can reach the cluster.";
    return [{ check: "OpenSearch connection", status: "problem", message: health.reason!, remedy }];
  }
  const check = "OpenSearch shards";
  const message = health.reason ?? health.note;
  return [
    ...(await attempt("OpenSearch connection", checkVersion(cluster))),
    checkNodes(config, health.dataNodes!),
    message === undefined
      ? { check, status: "ok", message: "Every shard has all its copies." }
      : { check, status: health.status === "red" ? "problem" : "note", message, remedy: RUNBOOK },
    ...(await attempt("OpenSearch settings", checkClusterSettings(cluster))),
    ...(db === undefined ? [] : await attempt("OpenSearch indices", checkIndices(cluster, db))),
    ...(db === undefined ? [] : await attempt("OpenSearch shard size", checkShardSize(cluster, db))),
  ];
}

/**
 * Finds indices that are lost, blocked or another installation's.
 *
 * @throws ClusterUnavailableError if the cluster does not answer at once.
 */
export async function findIndexProblem(cluster: Cluster, db: Database): Promise<IndexProblem | undefined> {
  const finding = await checkIndices(withTimeout(cluster, 2_000), db);
  return finding.status === "problem" ? finding : undefined;
}

function withTimeout(cluster: Cluster, timeoutMs: number): Cluster {
  return {
    ...cluster,
    request: (request) => cluster.request({ ...request, timeoutMs: request.timeoutMs ?? timeoutMs }),
  };
}

/** Reports a check that fails, such as for lack of a permission, without losing the others. */
async function attempt(
  check: string,
  work: Promise<Finding | readonly Finding[]>,
): Promise<readonly Finding[]> {
  try {
    return [await work].flat();
  } catch (error) {
    const message = `The check failed: ${error instanceof Error ? error.message : String(error)}`;
    const remedy =
      "Fix the cause and check again. docs/operating/opensearch.md#permissions lists what Weir's user needs.";
    return [{ check, status: "problem", message, remedy }];
  }
}

async function checkVersion(cluster: Cluster): Promise<Finding> {
  const check = "OpenSearch connection";
  const { version } = await cluster.request<{ version: { number: string } }>({
    method: "GET",
    path: "/",
  });
  const message = `Connected to OpenSearch ${version.number}.`;
  return Number.parseInt(version.number) === SUPPORTED_VERSION
    ? { check, status: "ok", message }
    : { check, status: "note", message, remedy: `Weir is tested only with OpenSearch ${SUPPORTED_VERSION}.` };
}

function checkNodes({ shards, replicas }: OpenSearchConfig, nodes: number): Finding {
  const check = "OpenSearch nodes";
  const message = `Data nodes: ${nodes}. A new index has ${shards} primary and ${shards * replicas} replica shards.`;
  if (replicas >= nodes) {
    const remedy = `Each copy needs a node of its own. Add nodes, or set WEIR_OPENSEARCH_REPLICAS=${nodes - 1}.`;
    return { check, status: nodes < 2 ? "problem" : "note", message, remedy };
  }
  if (replicas === 0)
    return {
      check,
      status: "note",
      message,
      remedy: "Losing a node's disk loses events. Use replicas in production.",
    };
  if (shards * (replicas + 1) < nodes)
    return {
      check,
      status: "note",
      message,
      remedy: `To store on every node, set WEIR_OPENSEARCH_SHARDS=${nodes}.`,
    };
  return { check, status: "ok", message };
}

async function checkIndices(cluster: Cluster, db: Database): Promise<Finding> {
  const check = "OpenSearch indices";
  const { found, lost } = await compareIndices(cluster, db);
  const others = describeOthers(found);
  if (others !== undefined) return { check, status: "problem", ...others };
  if (lost.length > 0) {
    const remedy = `Check WEIR_OPENSEARCH_URL, restore them from a snapshot, or run \`${weirCommand("migrate --accept-loss")}\`. See docs/operating/opensearch.md#repair.`;
    return { check, status: "problem", message: `These indices are lost: ${listNames(lost)}.`, remedy };
  }
  const blocks = await cluster.request<Record<string, { settings: Record<string, string> }>>({
    method: "GET",
    path: `/${cluster.config.indexPrefix}-events-*/_settings/index.blocks.*`,
    query: { flat_settings: true },
  });
  const blocked = found
    .map(({ index }) => index)
    .filter((index) => Object.values(blocks[index]?.settings ?? {}).includes("true"));
  if (blocked.length > 0) {
    const message = `These indices reject writes, as they do when a disk is full: ${blocked.join(", ")}.`;
    return { check, status: "problem", message, remedy: RUNBOOK };
  }
  const detached = (await readSizes(cluster)).filter(({ hasAlias }) => !hasAlias);
  if (detached.length > 0) {
    const megabytes = Math.ceil(detached.reduce((sum, { bytes }) => sum + bytes, 0) / 1e6);
    const message = `Detached indices are piling up: ${detached.length}, with ${megabytes} MB of expired events.`;
    const remedy =
      "Archive and delete them. To have Weir delete expired indices from now on, set WEIR_RETENTION_DROP=true.";
    return { check, status: "note", message, remedy };
  }
  return { check, status: "ok", message: `Indices in use: ${found.length}. None is lost or blocked.` };
}

import { type IndexRange } from "./catalog/indices.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { type Cluster, openCluster } from "./cluster.ts";
import { readHealth } from "./health.ts";
import { readAliases } from "./indices.ts";
import { readSizes } from "./maintenance/usage.ts";

const SUPPORTED_VERSION = 3;
const TIMEOUT_MS = 5_000;
const RUNBOOK = "See docs/operations.md#opensearch-is-unavailable.";

/**
 * Checks the cluster. It changes nothing.
 *
 * @param listed the indices that PostgreSQL says exist.
 */
export async function diagnoseOpenSearch(
  config: OpenSearchConfig,
  listed: readonly IndexRange[],
): Promise<readonly Finding[]> {
  await using cluster = await openCluster(config);
  const health = await readHealth(cluster);
  if (health.status === "unreachable") {
    const remedy = "Check the WEIR_OPENSEARCH_ settings, and that this machine can reach the cluster.";
    return [{ check: "OpenSearch connection", status: "problem", message: health.reason!, remedy }];
  }
  const check = "OpenSearch shards";
  const message = health.reason ?? health.note;
  return [
    await checkVersion(cluster),
    checkNodes(config, health.dataNodes!),
    message === undefined
      ? { check, status: "ok", message: "Every shard has all its copies." }
      : { check, status: health.status === "red" ? "problem" : "note", message, remedy: RUNBOOK },
    await checkIndices(cluster, listed),
  ];
}

async function checkVersion(cluster: Cluster): Promise<Finding> {
  const check = "OpenSearch connection";
  const { version } = await cluster.request<{ version: { number: string } }>({
    method: "GET",
    path: "/",
    timeoutMs: TIMEOUT_MS,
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

async function checkIndices(cluster: Cluster, listed: readonly IndexRange[]): Promise<Finding> {
  const check = "OpenSearch indices";
  const aliases = await readAliases(cluster);
  const lost = listed.map(({ name }) => name).filter((name) => !aliases.has(name));
  if (lost.length > 0) {
    const remedy = `Restore them from a snapshot, or run \`${weirCommand("migrate")}\`. See docs/opensearch.md#repair.`;
    return { check, status: "problem", message: `These are lost: ${lost.join(", ")}.`, remedy };
  }
  const blocks = await cluster.request<Record<string, { settings: Record<string, string> }>>({
    method: "GET",
    path: `/${cluster.config.indexPrefix}-events-*/_settings/index.blocks.*`,
    query: { flat_settings: true },
    timeoutMs: TIMEOUT_MS,
  });
  const blocked = [...aliases.values()].filter((index) =>
    Object.values(blocks[index]?.settings ?? {}).includes("true"),
  );
  if (blocked.length > 0) {
    const message = `These reject writes, as they do when a disk is full: ${blocked.join(", ")}.`;
    return { check, status: "problem", message, remedy: RUNBOOK };
  }
  const detached = (await readSizes(cluster)).filter(({ hasAlias }) => !hasAlias);
  if (detached.length > 0) {
    const megabytes = Math.ceil(detached.reduce((sum, { bytes }) => sum + bytes, 0) / 1e6);
    const message = `Detached indices are piling up: ${detached.length}, with ${megabytes} MB of expired events.`;
    const remedy = "Archive and delete them. To have Weir delete future ones, set WEIR_RETENTION_DROP=true.";
    return { check, status: "note", message, remedy };
  }
  return { check, status: "ok", message: `Indices in use: ${aliases.size}. None is lost or blocked.` };
}

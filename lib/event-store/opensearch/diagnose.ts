import { isUndefinedObject } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readExpectedRule } from "#postgres/retention/confirmed-rule.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { listIndexLosses } from "./catalog/event-counts.ts";
import { type Cluster, openCluster } from "./cluster.ts";
import {
  checkClusterSettings,
  checkShardSize,
  checkShortRoom,
  checkShortShardSize,
} from "./diagnose-limits.ts";
import { listRedIndices, readHealth } from "./health.ts";
import { compareIndices } from "./indices.ts";
import { describeIndexLosses } from "./maintenance/losses.ts";
import { readSizes } from "./maintenance/usage.ts";
import { correctSettings, keepsEvents, type SourceMapping } from "./mapping.ts";
import { type ClusterIndex, describeOthers, listNames } from "./marks.ts";

/** What is wrong with indices, and what to do. */
export type IndexProblem = Pick<Finding, "message" | "remedy">;

const SUPPORTED_VERSION = 3;
const TIMEOUT_MS = 5_000;
const RUNBOOK = "See docs/operating/runbook.md#opensearch-is-unavailable.";
const WATCHED_SETTINGS = "index.verified_before_close,index.blocks.*,index.translog.*,index.*_pipeline";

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
  return [
    ...(await attempt("OpenSearch connection", checkVersion(cluster))),
    checkNodes(config, health.dataNodes!),
    ...(await attempt("OpenSearch shards", checkShards(cluster, health.note))),
    ...(await attempt("OpenSearch settings", checkClusterSettings(cluster))),
    ...(db === undefined ? [] : await attempt("OpenSearch indices", checkIndices(cluster, db))),
    ...(db === undefined ? [] : await attempt("OpenSearch events", checkLosses(db))),
    ...(db === undefined ? [] : await attempt("OpenSearch shard size", checkShardSize(cluster, db))),
    ...(db === undefined
      ? []
      : await attempt("OpenSearch short retention", checkShortRetention(cluster, db))),
  ];
}

/**
 * Finds indices that are lost, closed, blocked or another installation's, or whose settings lose events.
 *
 * @throws ClusterUnavailableError if the cluster does not answer at once.
 */
export async function findIndexProblem(cluster: Cluster, db: Database): Promise<IndexProblem | undefined> {
  const finding = await checkIndices(withTimeout(cluster, 2_000), db);
  return finding.status === "problem" ? finding : undefined;
}

/** Finds indices that lack a primary shard. */
export async function findMissingShards(cluster: Cluster): Promise<IndexProblem | undefined> {
  const red = (await listRedIndices(cluster)).map((name) => ({ name }));
  if (red.length === 0) return undefined;
  return {
    message: `A primary shard of OpenSearch is missing from these indices: ${listNames(red)}.`,
    remedy:
      "Start the nodes that are down. If the shard is lost for good, see docs/operating/opensearch.md#a-shard-is-lost.",
  };
}

async function checkShards(cluster: Cluster, note: string | undefined): Promise<Finding> {
  const check = "OpenSearch shards";
  const missing = await findMissingShards(cluster);
  if (missing !== undefined) return { check, status: "problem", ...missing };
  return note === undefined
    ? { check, status: "ok", message: "Every shard has all its copies." }
    : { check, status: "note", message: note, remedy: RUNBOOK };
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
    // The PostgreSQL checks report a database that is not migrated.
    if (isUndefinedObject(error)) return [];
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
  const unusable = await findUnusable(cluster, found);
  if (unusable !== undefined) return { check, status: "problem", ...unusable };
  const detached = (await readSizes(cluster)).filter(({ hasAlias }) => !hasAlias);
  if (detached.length > 0) {
    const megabytes = Math.ceil(detached.reduce((sum, { bytes }) => sum + bytes, 0) / 1e6);
    const message = `Detached indices are piling up: ${detached.length}, with ${megabytes} MB of expired events.`;
    const remedy =
      "Archive and delete them. To have Weir delete expired indices from now on, set WEIR_RETENTION_DROP=true.";
    return { check, status: "note", message, remedy };
  }
  return {
    check,
    status: "ok",
    message: `Indices in use: ${found.length}. None is missing, closed or blocked, or has unsafe settings.`,
  };
}

/** Finds indices that are closed, reject writes, or have settings that lose events. */
async function findUnusable(
  cluster: Cluster,
  found: readonly ClusterIndex[],
): Promise<IndexProblem | undefined> {
  const read = <Part>(endpoint: string, query: object) =>
    cluster.request<Partial<Record<string, Part>>>({
      method: "GET",
      path: `/${cluster.config.indexPrefix}-events-*/${endpoint}`,
      query: { expand_wildcards: "all", ...query },
    });
  const [settings, mappings] = await Promise.all([
    read<{ settings: Record<string, string> }>(`_settings/${WATCHED_SETTINGS}`, { flat_settings: true }),
    read<{ mappings: { _source: SourceMapping } }>("_mapping", { filter_path: "*.mappings._source" }),
  ]);
  // The operator needs the index's own name, because some requests do not accept an alias.
  const indices = found.map(({ index }) => ({ name: index, settings: settings[index]?.settings ?? {} }));

  const closed = indices.filter((each) => each.settings["index.verified_before_close"] === "true");
  if (closed.length > 0) {
    const message = `These indices are closed, so their events cannot be read: ${listNames(closed)}.`;
    return { message, remedy: "Open each with POST /INDEX/_open." };
  }
  const blocked = indices.filter((each) =>
    Object.entries(each.settings).some(
      ([name, value]) => name.startsWith("index.blocks.") && value === "true",
    ),
  );
  if (blocked.length > 0) {
    const message = `These indices reject writes, as they do when a disk is full: ${listNames(blocked)}.`;
    return { message, remedy: RUNBOOK };
  }
  const unsafe = indices.filter((each) => Object.keys(correctSettings(each.settings)).length > 0);
  if (unsafe.length > 0) {
    const corrections = JSON.stringify(
      Object.assign({}, ...unsafe.map((each) => correctSettings(each.settings))),
    );
    return {
      message: `These indices have settings that can lose or hide events: ${listNames(unsafe)}.`,
      remedy: `Correct each with PUT /INDEX/_settings and the body ${corrections}.`,
    };
  }
  const incomplete = indices.filter(({ name }) => !keepsEvents(mappings[name]?.mappings._source));
  if (incomplete.length === 0) return undefined;
  return {
    message: `These indices do not keep whole events, because an index template has changed their _source: ${listNames(incomplete)}.`,
    remedy:
      "Replace them while Kafka still has their events. See docs/operating/opensearch.md#an-index-does-not-keep-whole-events.",
  };
}

async function checkShortRetention(cluster: Cluster, db: Database): Promise<readonly Finding[]> {
  const { short } = await readExpectedRule(db);
  if (short === undefined) return [];
  return [await checkShortRoom(cluster, db, short), ...(await checkShortShardSize(cluster, db))];
}

/** Reports what the maintain role found at its last check. */
async function checkLosses(db: Database): Promise<readonly Finding[]> {
  const losses = await listIndexLosses(db.pool);
  if (losses.length === 0) return [];
  return [{ check: "OpenSearch events", status: "problem", ...describeIndexLosses(losses) }];
}

import { SHORT_DAYS_AHEAD, type ShortRetention } from "#core/retention/rule.ts";
import { DAY_MICROS, DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Finding } from "#runtime/finding.ts";
import { OperatorError } from "#runtime/service.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { isShort, listIndices } from "./catalog/indices.ts";
import { type Cluster } from "./cluster.ts";
import { between } from "./filter/query.ts";
import { dayOf, indexOfDay, spanOf } from "./index-ranges.ts";
import { readClusterIndices } from "./marks.ts";

// The checks of `weir doctor` for limits that a healthy cluster meets only later, such as at the next new index.

type Settings = Readonly<Record<string, string | readonly string[] | undefined>>;
type Shape = Pick<OpenSearchConfig, "shards" | "replicas">;
type Health = Record<"number_of_data_nodes" | `${"active" | "initializing" | "unassigned"}_shards`, number>;

/** With room for fewer new indices than this, the operator should act. */
const FEW_INDICES = 5;
/** Larger shards take long to recover and to move. */
const MAX_SHARD_BYTES = 50e9;
const AWARENESS = "cluster.routing.allocation.awareness";

/** The cluster's shards, and the setting that limits them. */
interface Room {
  readonly used: number;
  readonly limit: number;
  readonly setting: string;
}

/** Checks that the cluster's settings allow Weir's next index, and its queries. */
export async function checkClusterSettings(cluster: Cluster): Promise<readonly Finding[]> {
  const { settings, room } = await readLimits(cluster);
  return [checkRoom(cluster.config, room), checkCopies(cluster.config, settings), checkQueries(settings)];
}

async function readLimits(cluster: Cluster): Promise<{ readonly settings: Settings; readonly room: Room }> {
  const [{ defaults, persistent, transient }, health] = await Promise.all([
    cluster.request<Record<"defaults" | "persistent" | "transient", Settings>>({
      method: "GET",
      path: "/_cluster/settings",
      query: { include_defaults: true, flat_settings: true },
    }),
    cluster.request<Health>({ method: "GET", path: "/_cluster/health" }),
  ]);
  const settings = { ...defaults, ...persistent, ...transient };
  const [perNode, overall] = ["cluster.max_shards_per_node", "cluster.routing.allocation.total_shards_limit"];
  const total = Number(settings[overall] ?? -1);
  const byNodes = Number(settings[perNode] ?? Infinity) * health.number_of_data_nodes;
  const [setting, limit] = total >= 0 && total < byNodes ? [overall, total] : [perNode, byNodes];
  const used = health.active_shards + health.initializing_shards + health.unassigned_shards;
  return { settings, room: { used, limit, setting } };
}

function describeRoom({ used, limit, setting }: Room): string {
  return `The cluster has ${used} of the ${limit} shards that ${setting} allows.`;
}

function checkRoom({ shards, replicas }: Shape, room: Room): Finding {
  const check = "OpenSearch shard limit";
  const { used, limit, setting } = room;
  const needed = shards * (replicas + 1);
  const message = `${describeRoom(room)} A new index needs ${needed}.`;
  if (used + FEW_INDICES * needed <= limit) return { check, status: "ok", message };
  const remedy = `Weir stops storing events when the next index does not fit. Delete indices, add nodes, or raise ${setting}.`;
  return { check, status: used + needed > limit ? "problem" : "note", message, remedy };
}

/** Checks that the cluster has room for the indices that a short retention has yet to get. */
export async function checkShortRoom(
  cluster: Cluster,
  db: Database,
  { days, sources }: ShortRetention,
): Promise<Finding> {
  const check = "OpenSearch short retention";
  const { room } = await readLimits(cluster);
  const existing = (await listIndices(db.pool)).filter(
    (index) => isShort(index) && sources.includes(index.pattern),
  );
  const indices = Math.max(0, sources.length * (days + 1 + SHORT_DAYS_AHEAD) - existing.length);
  const needed = indices * cluster.config.shards * (cluster.config.replicas + 1);
  const message = `${describeRoom(room)} The short retention needs ${needed} more.`;
  if (room.used + needed <= room.limit) return { check, status: "ok", message };
  const remedy =
    "Until they fit, it does not begin for further sources or months, and Weir stops storing events when an index does not fit. " +
    `Keep fewer days or list fewer items, delete indices, add nodes, or raise ${room.setting}.`;
  return { check, status: "problem", message, remedy };
}

/** Reports the largest short index if its shards are too large. */
export async function checkShortShardSize(
  cluster: Cluster,
  db: Database,
  maxBytes: number = MAX_SHARD_BYTES,
): Promise<readonly Finding[]> {
  const short = (await readClusterIndices(cluster, db.pool)).filter(isShort);
  if (short.length === 0) return [];
  const { indices } = await cluster.request<{ indices: Partial<Record<string, Statistics>> }>({
    method: "GET",
    path: `/${cluster.config.indexPrefix}-events-*/_stats/store`,
  });
  const sized = short.map((each) => ({ ...each, bytes: bytesOf(indices[each.index]) }));
  const { name, bytes, shards } = sized.toSorted((a, b) => b.bytes / b.shards - a.bytes / a.shards)[0]!;
  if (bytes / shards <= maxBytes) return [];
  const message = `Each shard of ${name} has about ${Math.ceil(bytes / shards / 1e9)} GB.`;
  const remedy = `Shards beyond ${maxBytes / 1e9} GB are slow to recover. For the next indices, set WEIR_OPENSEARCH_SHARDS=${Math.ceil(bytes / maxBytes)}.`;
  return [{ check: "OpenSearch short shard size", status: "note", message, remedy }];
}

/** @throws OperatorError if {@link checkShortRoom} finds a problem. */
export async function assertRoomFor(cluster: Cluster, db: Database, rule: ShortRetention): Promise<void> {
  const { status, message, remedy } = await checkShortRoom(cluster, db, rule);
  if (status === "problem") throw new OperatorError(`${message} ${remedy}`);
}

function checkCopies({ replicas }: Shape, settings: Settings): Finding {
  const check = "OpenSearch replica rule";
  const listOf = (name: string): readonly string[] =>
    [settings[name] ?? []]
      .flat()
      .flatMap((text) => text.split(",").map((each) => each.trim()))
      .filter(Boolean);
  const attributes = settings[`${AWARENESS}.balance`] === "true" ? listOf(`${AWARENESS}.attributes`) : [];
  const zones = Math.max(1, ...attributes.map((name) => listOf(`${AWARENESS}.force.${name}.values`).length));
  const copies = replicas + 1;
  if (copies % zones === 0)
    return { check, status: "ok", message: `The cluster accepts indices with ${replicas} replicas.` };
  return {
    check,
    status: "problem",
    message: `${AWARENESS}.balance requires a multiple of ${zones} copies of each shard, but a new index has ${copies}.`,
    remedy: `Weir stops storing events when it needs the next index. Set WEIR_OPENSEARCH_REPLICAS=${Math.ceil(copies / zones) * zones - 1}.`,
  };
}

function checkQueries(settings: Settings): Finding {
  const check = "OpenSearch queries";
  if (settings["search.allow_expensive_queries"] !== "false")
    return { check, status: "ok", message: "The cluster allows range and wildcard queries." };
  const message = "The cluster rejects the queries for filters with ranges, prefixes and wildcards.";
  return { check, status: "problem", message, remedy: "Set search.allow_expensive_queries to true." };
}

/** Estimates how large the shards of today's index become, if every day brings as many events as the last 24 hours. */
export async function checkShardSize(
  cluster: Cluster,
  db: Database,
  maxBytes: number = MAX_SHARD_BYTES,
): Promise<Finding> {
  const check = "OpenSearch shard size";
  const now = BigInt(Date.now()) * 1_000n;
  const found = await readClusterIndices(cluster, db.pool);
  const current = indexOfDay(found, dayOf(now));
  if (current === undefined) return { check, status: "ok", message: "There is no index for today yet." };
  const recent = [...new Set([current, indexOfDay(found, dayOf(now) - 1) ?? current])].map(
    ({ index }) => index,
  );
  const [{ count }, { _all: all, indices }] = await Promise.all([
    cluster.request<{ count: number }>({
      method: "POST",
      path: `/${recent.join()}/_count`,
      body: { query: between("time", { from: now - DAY_MICROS, before: now }) },
    }),
    cluster.request<{ _all: Statistics; indices: Partial<Record<string, Statistics>> }>({
      method: "GET",
      path: `/${recent.join()}/_stats/docs,store`,
    }),
  ]);
  const perDay = count === 0 ? 0 : (count * bytesOf(all)) / (all.primaries.docs?.count || count);
  const daysLeft = (spanOf(current).before - Date.now()) / DAY_MS;
  const bytes = (bytesOf(indices[current.index]) + perDay * daysLeft) / current.shards;
  const message = `At the rate of the last 24 hours, each shard of ${current.name} will have about ${Math.ceil(bytes / 1e9)} GB.`;
  if (bytes <= maxBytes) return { check, status: "ok", message };
  // The fewest shards with which an index can hold a day.
  const shards = Math.max(cluster.config.shards, Math.ceil(perDay / maxBytes));
  const days = Math.min(current.endDay - current.firstDay, Math.floor((shards * maxBytes) / perDay));
  const remedy =
    `Shards beyond ${maxBytes / 1e9} GB are slow to recover. For the next indices, set ` +
    `WEIR_OPENSEARCH_INDEX_DAYS=${days} and WEIR_OPENSEARCH_SHARDS=${shards}, or more shards for longer indices.`;
  return { check, status: "note", message, remedy };
}

interface Statistics {
  readonly primaries: {
    readonly docs?: { readonly count: number };
    readonly store?: { readonly size_in_bytes: number };
  };
}

function bytesOf(statistics: Statistics | undefined): number {
  return statistics?.primaries.store?.size_in_bytes ?? 0;
}

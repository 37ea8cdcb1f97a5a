import { type Config } from "#runtime/config.ts";
import { eventLogKind } from "#runtime/settings/kafka/connection.ts";
import { type Observation, type Telemetry } from "#runtime/telemetry.ts";

import { countConnections, type Database, type DatabaseOptions } from "../pool.ts";
import { type SmallPlan } from "./profile.ts";

// Every pool on Weir's database is declared here. The processes open their pools from these plans, and `weir doctor` adds
// them up. With the default settings, three servers and three workers fit PostgreSQL's default of 100 connections,
// or two and two with the event log in PostgreSQL. In the small profile, a server and a worker need 14.
//
// Some admin calls hold their connection while they wait for one of `read` or `log`. So `admin` must never be able to
// borrow all shared connections, and nothing else that borrows may wait for a second one.

/** A pool that a process opens. */
export interface PoolPlan extends Pick<
  DatabaseOptions,
  "url" | "poolSize" | "applicationName" | "statementTimeoutMs" | "connectTimeoutMs" | "small" | "pipeline"
> {
  /** False if it uses the probe connection of another pool with the same URL. */
  readonly hasOwnProbes: boolean;
}

/** The pools of a server process. */
export type ServerPool = "admin" | "pull" | "read" | "progress";

/** The kinds of process that have a profile. */
export type ProcessKind = "server" | "worker";

/** The size of the pool of each outbox, apart from those that use the process's own connections. */
export const OUTBOX_POOLS = { monitor: 4, relay: 3, erasure: 1 } as const;

const LOG_TIMEOUT_MS = 10_000;

const own = (poolSize: number): SmallPlan => ({ poolSize, borrows: false });
const borrowed = (poolSize: number): SmallPlan => ({ poolSize, borrows: true });

/** Plans the pool that the small pools of a process borrow from. In a worker, only those of the log do, and appends need a pipeline. */
export function sharedPool({ database }: Pick<Config, "database">, kind: ProcessKind): PoolPlan {
  const { url, connectTimeoutMs } = database;
  const plan = { url, connectTimeoutMs, statementTimeoutMs: LOG_TIMEOUT_MS, hasOwnProbes: false };
  return kind === "server"
    ? { ...plan, applicationName: "weir server", poolSize: 3 }
    : { ...plan, applicationName: "weir log", poolSize: 1, pipeline: true };
}

/** Plans the pools of a server process. */
export function serverPools({
  database,
  admin,
  search,
  tail,
}: Pick<Config, "database" | "admin" | "search" | "tail">): Readonly<Record<ServerPool, PoolPlan>> {
  const { url, connectTimeoutMs } = database;
  const primary = { url, connectTimeoutMs, statementTimeoutMs: admin.statementTimeoutMs };
  const reading = { url: search.databaseUrl ?? url, connectTimeoutMs };
  const hasReplica = reading.url !== url;
  return {
    admin: {
      ...primary,
      applicationName: "weir server admin",
      poolSize: admin.poolSize,
      small: admin.isPoolSizeSet ? undefined : borrowed(2),
      hasOwnProbes: true,
    },
    // Separate, so that busy pull clients cannot lock operators out.
    pull: {
      ...primary,
      applicationName: "weir server pull",
      poolSize: 3,
      small: borrowed(2),
      hasOwnProbes: false,
    },
    read: {
      ...reading,
      applicationName: "weir server",
      // Exports and lagging tails run long statements, and must always leave a connection for searches.
      poolSize: Math.max(search.poolSize, search.exports + tail.reads + 1),
      small: search.isPoolSizeSet || hasReplica ? undefined : borrowed(2),
      statementTimeoutMs: search.statementTimeoutMs,
      hasOwnProbes: hasReplica,
    },
    // Separate, so that searches cannot delay receipts and live tails.
    progress: {
      ...reading,
      applicationName: "weir server progress",
      poolSize: 2,
      small: hasReplica ? undefined : borrowed(1),
      statementTimeoutMs: tail.statementTimeoutMs,
      hasOwnProbes: false,
    },
  };
}

/** Plans the pools of a worker process. Only the deliver role opens `deliver`. */
export function workerPools({
  database,
  delivery,
}: Pick<Config, "database" | "delivery">): Readonly<Record<"write" | "deliver", PoolPlan>> {
  return {
    write: {
      ...database,
      applicationName: "weir workers",
      small: database.isPoolSizeSet ? undefined : own(3),
      hasOwnProbes: true,
    },
    deliver: {
      ...database,
      applicationName: "weir workers deliver",
      poolSize: delivery.poolSize,
      small: delivery.isPoolSizeSet ? undefined : own(2),
      // Also ends the transaction of a frozen worker, whose queue locks would otherwise outlast its leases.
      statementTimeoutMs: Math.min(database.statementTimeoutMs, delivery.leaseMs),
      hasOwnProbes: true,
    },
  };
}

/** Plans the pools that each server and worker process adds if the event log is in PostgreSQL. */
export function eventLogPools(
  { database }: Pick<Config, "database">,
  kind?: ProcessKind,
): Readonly<Record<"append" | "log", PoolPlan>> {
  const { url, connectTimeoutMs } = database;
  const plan = {
    url,
    connectTimeoutMs,
    statementTimeoutMs: LOG_TIMEOUT_MS,
    poolSize: 2,
    hasOwnProbes: false,
  };
  return {
    // Separate, so that no read can delay ingest.
    append: { ...plan, applicationName: "weir log append", small: kind === "server" ? own(1) : borrowed(1) },
    log: { ...plan, applicationName: "weir log", small: borrowed(1) },
  };
}

/** The groups of settings that {@link maxConnections} reads. */
export type PoolSettings = Pick<
  Config,
  "database" | "kafka" | "search" | "tail" | "admin" | "delivery" | "outbox"
>;

/** The most connections that a process opens, including the one for LISTEN and those for outboxes with Weir's own URL. */
export function maxConnections(config: PoolSettings, kind: ProcessKind, isSmall: boolean): number {
  const plans: readonly PoolPlan[] = Object.values({
    ...(kind === "server" ? serverPools(config) : workerPools(config)),
    ...(eventLogKind(config) === "postgres" && eventLogPools(config, kind)),
  });
  const sizes = plans.map(({ poolSize, small }) => (isSmall && small) || own(poolSize));
  const owned = sizes.reduce((sum, { poolSize, borrows }) => sum + (borrows ? 0 : poolSize), 0);
  const shared = sizes.some(({ borrows }) => borrows) ? sharedPool(config, kind).poolSize : 0;
  const probes = plans.filter(
    ({ hasOwnProbes, url }) => hasOwnProbes && (!isSmall || url !== config.database.url),
  );
  const outboxes = isSmall ? [] : config.outbox.outboxes.filter(({ url }) => url === config.database.url);
  const perOutbox = kind === "server" ? OUTBOX_POOLS.monitor : OUTBOX_POOLS.relay + OUTBOX_POOLS.erasure;
  // Small pools on the primary have one probe connection between them.
  return 1 + owned + shared + probes.length + (isSmall ? 1 : 0) + outboxes.length * perOutbox;
}

/** Reports a pool's connections in the gauge weir.database.connections, until the result is disposed of. */
export function observePool(
  telemetry: Telemetry,
  pool: Observation<"weir.database.connections">[0]["pool"],
  database: Database,
): Disposable {
  return telemetry.observe("weir.database.connections", () => {
    const counts = countConnections(database);
    return (["idle", "used", "waiting"] as const).map((state) => [{ pool, state }, counts[state]]);
  });
}

import { type Config } from "#runtime/config.ts";
import { type Observation, type Telemetry } from "#runtime/telemetry.ts";

import { countConnections, type Database, type DatabaseOptions } from "./pool.ts";

// Every pool on Weir's database is declared here. The processes open their pools from these plans, and `weir doctor` adds
// them up. With the default settings, three servers and three workers fit PostgreSQL's default of 100 connections,
// or two and two with the event log in PostgreSQL.

/** A pool that a process opens. */
export interface PoolPlan extends Pick<
  DatabaseOptions,
  "url" | "poolSize" | "applicationName" | "statementTimeoutMs" | "connectTimeoutMs"
> {
  /** False if it uses the probe connection of another pool with the same URL. */
  readonly hasOwnProbes: boolean;
}

/** The pools of a server process. */
export type ServerPool = "admin" | "pull" | "read" | "progress";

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
  return {
    admin: { ...primary, applicationName: "weir server admin", poolSize: admin.poolSize, hasOwnProbes: true },
    // Separate, so that busy pull clients cannot lock operators out.
    pull: { ...primary, applicationName: "weir server pull", poolSize: 3, hasOwnProbes: false },
    read: {
      ...reading,
      applicationName: "weir server",
      // Exports and lagging tails run long statements, and must always leave a connection for searches.
      poolSize: Math.max(search.poolSize, search.exports + tail.reads + 1),
      statementTimeoutMs: search.statementTimeoutMs,
      hasOwnProbes: reading.url !== url,
    },
    // Separate, so that searches cannot delay receipts and live tails.
    progress: {
      ...reading,
      applicationName: "weir server progress",
      poolSize: 2,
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
    write: { ...database, applicationName: "weir workers", hasOwnProbes: true },
    deliver: {
      ...database,
      applicationName: "weir workers deliver",
      poolSize: delivery.poolSize,
      // Also ends the transaction of a frozen worker, whose queue locks would otherwise outlast its leases.
      statementTimeoutMs: Math.min(database.statementTimeoutMs, delivery.leaseMs),
      hasOwnProbes: true,
    },
  };
}

/** Plans the pools that each server and worker process adds if the event log is in PostgreSQL. */
export function eventLogPools({
  database,
}: Pick<Config, "database">): Readonly<Record<"append" | "log", PoolPlan>> {
  const { url, connectTimeoutMs } = database;
  const plan = { url, connectTimeoutMs, statementTimeoutMs: 10_000, poolSize: 2, hasOwnProbes: false };
  return {
    // Separate, so that no read can delay ingest.
    append: { ...plan, applicationName: "weir log append" },
    log: { ...plan, applicationName: "weir log" },
  };
}

/** The most connections that a process with these pools opens, including its one connection for LISTEN. */
export function maxConnections(pools: Readonly<Record<string, PoolPlan>>): number {
  return Object.values(pools).reduce((sum, pool) => sum + pool.poolSize + (pool.hasOwnProbes ? 1 : 0), 1);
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

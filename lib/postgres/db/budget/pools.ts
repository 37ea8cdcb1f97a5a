import { type Config } from "#runtime/config.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { WITHOUT_MAINTAIN } from "../maintainers.ts";
import { type DatabaseOptions } from "../pool.ts";

// Every pool on Weir's database is declared here. A pool has no connections of its own: it borrows them from the budget.
//
// Code that holds a connection may wait for the event log or for the control connection (`Database.probes`), and for no
// other pool. Otherwise a small budget can deadlock (docs/internals/decisions/connection-budget.md).

/** The pools that only a server has. */
export type ServerPool = "admin" | "pull" | "read" | "export" | "tail" | "progress" | "monitor";
type WorkerPool = "write" | "maintain" | "deliver" | "relay";
type LogPool = "append" | "log";

/** The name of a pool. */
export type PoolName = ServerPool | WorkerPool | LogPool;

/** What a pool may borrow, and how its connections are set up. */
export interface PoolPlan extends Pick<
  DatabaseOptions,
  "url" | "poolSize" | "applicationName" | "statementTimeoutMs" | "connectTimeoutMs" | "pipeline"
> {
  /** The budget keeps one connection for the pools that have the same reservation. */
  readonly reservation?: "log" | "storing" | "deliveries" | "admin";
  /** The pool towards whose size its connections also count. */
  readonly partOf?: PoolName;
  /**
   * Whether its statements can run for long, as an export's do. Such a pool may use one connection fewer than are shared,
   * but at least one. Its callers wait for a connection for the statement timeout on top of the connect timeout.
   */
  readonly isSlow?: boolean;
  /**
   * Whether each event waits for its statements. Other pools take its last connection only if no other is free, so that the
   * event need not also wait for settings to be changed and statements to be prepared.
   */
  readonly isUrgent?: boolean;
  /** Whether its statements can take values from sequences, so that it must not run while those are behind. */
  readonly usesSequences?: boolean;
  /** Whether the operator has set `poolSize`. */
  readonly isSizeSet?: boolean;
}

/** The pools of a process. */
export type PoolPlans = Readonly<Partial<Record<PoolName, PoolPlan>>>;

type CommonSettings = Pick<Config, "database" | "kafka" | "outbox">;
type ServerSettings = CommonSettings & Pick<Config, "admin" | "search" | "tail">;
type WorkerSettings = CommonSettings & Pick<Config, "delivery"> & Partial<Pick<Config, "workers">>;

/** The groups of settings that the pools depend on. */
export type PoolSettings = ServerSettings & WorkerSettings;

/** The sizes of the pools for each outbox. */
export const OUTBOX_POOLS = { monitor: 4, relay: 3, erasure: 1 } as const;

const LOG_TIMEOUT_MS = 10_000;

/** Plans the pools of a server. */
export function serverPools(config: ServerSettings): PoolPlans & Readonly<Record<ServerPool, PoolPlan>> {
  const { database, admin, search, tail } = config;
  const { url, connectTimeoutMs } = database;
  const primary = {
    url,
    connectTimeoutMs,
    statementTimeoutMs: admin.statementTimeoutMs,
    usesSequences: true,
  };
  const reading = { url: search.databaseUrl ?? url, connectTimeoutMs };
  // Exports and lagging tails run long statements, and must always leave a connection for searches.
  const reads = Math.max(search.poolSize, search.exports + tail.reads + 1);
  const slowReading = { ...reading, poolSize: reads, partOf: "read", isSlow: true } as const;
  return {
    admin: {
      ...primary,
      applicationName: "weir server admin",
      poolSize: admin.poolSize,
      isSizeSet: admin.isPoolSizeSet,
      reservation: "admin",
    },
    // Separate, so that busy pull clients cannot lock operators out.
    pull: {
      ...primary,
      applicationName: "weir server pull",
      poolSize: 3,
      reservation: "deliveries",
      isUrgent: true,
    },
    read: {
      ...reading,
      applicationName: "weir server",
      poolSize: reads,
      isSizeSet: search.isPoolSizeSet,
      statementTimeoutMs: search.statementTimeoutMs,
    },
    export: {
      ...slowReading,
      applicationName: "weir server export",
      statementTimeoutMs: search.exportStatementTimeoutMs,
    },
    tail: {
      ...slowReading,
      applicationName: "weir server tail",
      statementTimeoutMs: tail.statementTimeoutMs,
    },
    // Separate, so that searches cannot delay receipts and live tails.
    progress: {
      ...reading,
      applicationName: "weir server progress",
      poolSize: 2,
      statementTimeoutMs: tail.statementTimeoutMs,
      reservation: "admin",
    },
    monitor: {
      ...primary,
      applicationName: "weir outbox monitor",
      poolSize: OUTBOX_POOLS.monitor * countOwnOutboxes(config),
    },
    ...(eventLogKind(config) === "postgres" && eventLogPools(config)),
  };
}

/** Plans the pools of a worker. */
export function workerPools(config: WorkerSettings): PoolPlans {
  const { database, delivery, workers } = config;
  const { url, connectTimeoutMs, statementTimeoutMs, poolSize } = database;
  const applicationName = workers?.roles.includes("maintain") === false ? WITHOUT_MAINTAIN : "weir workers";
  const primary = { url, connectTimeoutMs, statementTimeoutMs, applicationName, usesSequences: true };
  return {
    write: {
      ...primary,
      poolSize,
      isSizeSet: database.isPoolSizeSet,
      reservation: "storing",
      isUrgent: true,
    },
    maintain: { ...primary, poolSize: Math.max(1, poolSize - 1), partOf: "write", isSlow: true },
    deliver: {
      ...primary,
      applicationName: "weir workers deliver",
      poolSize: delivery.poolSize,
      isSizeSet: delivery.isPoolSizeSet,
      // Also ends the transaction of a frozen worker, whose queue locks would otherwise outlast its leases.
      statementTimeoutMs: Math.min(statementTimeoutMs, delivery.leaseMs),
      reservation: "deliveries",
    },
    relay: {
      ...primary,
      applicationName: "weir relay",
      poolSize: OUTBOX_POOLS.relay * countOwnOutboxes(config),
      reservation: "storing",
      isUrgent: true,
    },
    ...(eventLogKind(config) === "postgres" && eventLogPools(config)),
  };
}

/** Plans the pools of `weir serve`, whose server and workers share those of the log. */
export function servePools(config: PoolSettings): PoolPlans {
  return { ...serverPools(config), ...workerPools(config) };
}

/** Plans the pools of an event log in PostgreSQL. */
export function eventLogPools({ database }: Pick<Config, "database">): Readonly<Record<LogPool, PoolPlan>> {
  const { url, connectTimeoutMs } = database;
  const plan = {
    url,
    connectTimeoutMs,
    statementTimeoutMs: LOG_TIMEOUT_MS,
    poolSize: 2,
    reservation: "log",
  } as const;
  return {
    append: { ...plan, applicationName: "weir log append", pipeline: true, isUrgent: true },
    log: { ...plan, applicationName: "weir log" },
  };
}

function countOwnOutboxes({ database, outbox }: CommonSettings): number {
  return outbox.outboxes.filter(({ url }) => url === database.url).length;
}

import { setTimeout as delay } from "node:timers/promises";
import { callbackify } from "node:util";
import pg from "pg";

import { readDatabaseUrl } from "#core/database-url.ts";
import { Client } from "#postgres-client/client.ts";
import { type Logger } from "#runtime/log.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

import { watchDisk } from "./health/disk.ts";
import { createListener, type Listener } from "./listener.ts";
import { createNotifiers, type Notifier } from "./notifier.ts";
import { rejectUnreplicatedCommits } from "./replication.ts";
import { setUpSession } from "./sessions/session.ts";
import { VerifiedPool } from "./sessions/verified-pool.ts";

// In local time, pg drops the seconds of the offsets that zones had before standard time, and so sends another instant.
pg.defaults.parseInputDatesAsUTC = true;

/** The connection pools for one database. Code outside lib/postgres/ only creates it, passes it on and disposes of it. */
export interface Database extends AsyncDisposable {
  /** The main pool. */
  readonly pool: pg.Pool;
  /**
   * One separate connection for health probes, heartbeats, lease renewals and other short statements that must not queue
   * behind the work in the main pool.
   */
  readonly probes: pg.Pool;
  /** In a budget, it listens on the connection of `probes`. Otherwise it has its own while it is used. */
  readonly listener: Listener;
  /** The one notifier of a channel on the main pool, so that the notifications of all callers are batched together. */
  readonly notifierOf: (channel: string) => Notifier;
  /** Closes the main pool's connections without waiting for the server, which fails their statements. It stays usable. */
  readonly dropConnections: () => void;
  readonly countConnections: () => ConnectionCounts;
  /** Whether the main pool's next caller would open a connection. */
  readonly wouldConnect: () => boolean;
  /** How long a caller may wait for a connection. A time limit that decides whether the database is available must add it. */
  readonly connectTimeoutMs: number;
  /** How long one statement on the main pool may run. */
  readonly statementTimeoutMs: number;
  /** How long a recent login took, or 0. A login takes several round trips, so this also grows with the distance. */
  readonly loginMs: () => number;
  /** In a budget: the error with which a connection has just been refused for lack of slots. */
  readonly refusal?: () => Error | undefined;
  /** In a budget: the same object for all pools that reach this PostgreSQL server, so that they can share a cache. */
  readonly server?: object;
  /** The connection that every `read` uses, within `onOneConnection`. */
  readonly borrowed?: { readonly client: pg.PoolClient; shouldClose: boolean };
  /** Starts a transaction's span if it is sampled. Absent if tracing is off. */
  readonly startSpan?: () => Span<"transaction"> | undefined;
}

/** The connections of a pool, and the callers that wait for one. */
export type ConnectionCounts = Readonly<Record<"idle" | "used" | "waiting", number>>;

/** Options for {@link createDatabase}. */
export interface DatabaseOptions {
  /** `postgres://user:password@host:port/database`. For TLS, add `?sslmode=verify-full&sslrootcert=…`. */
  readonly url: string;
  /** The maximum number of connections. If none is free, a caller waits up to `connectTimeoutMs`. */
  readonly poolSize: number;
  /** Shown in pg_stat_activity. */
  readonly applicationName: string;
  /** Enforced by the server. The client gives up one second later. */
  readonly statementTimeoutMs: number;
  /** How long to wait for a connection. */
  readonly connectTimeoutMs: number;
  /** Makes the server reject every write. Default false. */
  readonly readOnly?: boolean;
  /** Sends each statement without waiting for the response to the one before it. Default false. */
  readonly pipeline?: boolean;
  /** PostgreSQL settings for every connection. */
  readonly settings?: Readonly<Record<string, string>>;
  /** The share of the usual five minutes after which a connection is replaced. Default 1. */
  readonly lifetimeShare?: number;
  /** The class of its connections. */
  readonly Client?: typeof pg.Client;
  /** Receives warnings about connections that are lost while idle. */
  readonly logger: Logger;
  /** Traces the transactions. */
  readonly tracer?: Tracer | undefined;
}

/** Where a command connects, and how long a login may take. */
export type DatabaseTarget = Pick<DatabaseOptions, "url" | "connectTimeoutMs">;

/** How much longer than the statement timeout a client waits for the server to enforce it. */
export const CLIENT_GRACE_MS = 1_000;

/** How long a statement on the probe connection may take. */
const PROBE_TIMEOUT_MS = 1_000;
const CLOSE_TIMEOUT_MS = 5_000;
const DISTANT_LOGIN_MS = 400;
/**
 * Without a maximum lifetime, a busy connection would never notice a changed password or DNS record. Reconnecting and
 * preparing statements again is cheap at this interval.
 */
const MAX_LIFETIME_S = 300;

/** Opens a pool that has connections of its own, for a command. Servers and workers open theirs from a budget. */
export function createDatabase(options: DatabaseOptions): Database {
  const { url, logger, connectTimeoutMs } = options;
  const [pool, probes] = [createPool(options), createProbes(options)];
  const clients = new Set<pg.Client>();
  pool.on("connect", (client) => clients.add(client)).on("remove", (client) => clients.delete(client));
  const listener = createListener(url, logger, { connectTimeoutMs });
  let closing: Promise<void> | undefined;
  return {
    pool,
    probes,
    listener,
    notifierOf: createNotifiers(pool, listener),
    dropConnections() {
      for (const client of clients) client.connection.stream.destroy();
    },
    countConnections: () => ({
      idle: pool.idleCount,
      used: pool.totalCount - pool.idleCount,
      waiting: pool.waitingCount,
    }),
    connectTimeoutMs,
    statementTimeoutMs: options.statementTimeoutMs,
    loginMs: () => pool.logins.lastMs,
    wouldConnect: () => pool.idleCount === 0 && pool.totalCount < options.poolSize,
    ...(options.tracer && { startSpan: spansOf(options.tracer, url) }),
    [Symbol.asyncDispose]: () => (closing ??= closePools([pool, probes], logger)),
  };
}

/**
 * Connects on first use and reconnects after an outage, so it never needs to be recreated. Waiting for a connection,
 * running a statement and idling in a transaction all have timeouts. Every new connection goes through
 * `setUpSession`, so an unsupported database counts as unavailable.
 */
export function createPool(options: DatabaseOptions): VerifiedPool {
  const { url, logger, connectTimeoutMs } = options;
  const pool = new VerifiedPool({
    Client: options.Client ?? Client,
    connectionString: url,
    // Under its real name, a session that does not show its feature level yet would look like an older process.
    application_name: "weir connecting",
    max: options.poolSize,
    pipeline: options.pipeline,
    connectionTimeoutMillis: connectTimeoutMs,
    query_timeout: options.statementTimeoutMs + CLIENT_GRACE_MS,
    idleTimeoutMillis: 30_000,
    maxLifetimeSeconds: MAX_LIFETIME_S * (options.lifetimeShare ?? 1),
    verify: callbackify((client: pg.PoolClient) =>
      setUpSession(client, { url, timeoutMs: connectTimeoutMs, settings: settingsOf(options) }),
    ),
  });
  // The pool does not listen for errors on a checked-out client, so losing the connection between two statements
  // would crash the process. The client's user gets the error from its next statement.
  pool.on("connect", (client) => client.on("error", () => {}));
  pool.on("connect", rejectUnreplicatedCommits);
  watchDisk(pool);
  pool.on("error", (error) => logger.warn("An idle connection to PostgreSQL was lost", { error }));
  return pool;
}

/** Creates the pool for {@link Database.probes}. */
export function createProbes(options: DatabaseOptions): VerifiedPool {
  return createPool({
    ...options,
    poolSize: 1,
    // A caller also waits for the session's set-up, and for the statements of earlier callers.
    connectTimeoutMs: options.connectTimeoutMs + 2 * PROBE_TIMEOUT_MS,
    statementTimeoutMs: PROBE_TIMEOUT_MS,
  });
}

/** The PostgreSQL settings of a pool's sessions. */
export function settingsOf(options: Omit<DatabaseOptions, "logger">): Readonly<Record<string, string>> {
  return {
    // Stalled workers and older processes are found by this name, so the URL must not override it.
    application_name: options.applicationName,
    statement_timeout: String(options.statementTimeoutMs),
    idle_in_transaction_session_timeout: String(options.statementTimeoutMs),
    ...(options.readOnly === true && { default_transaction_read_only: "on" }),
    ...options.settings,
  };
}

/** Ends pools, and waits a limited time for their connections to close. */
export async function closePools(
  pools: readonly { end(): Promise<unknown> }[],
  logger: Logger,
): Promise<void> {
  const closed = Promise.all(pools.map((pool) => pool.end()));
  const timeout = delay(CLOSE_TIMEOUT_MS, "timeout", { ref: false });
  if ((await Promise.race([closed, timeout])) === "timeout")
    logger.warn("PostgreSQL did not close its connections in time", { timeoutMs: CLOSE_TIMEOUT_MS });
}

/** Whether a login that took this long shows that the database is distant or slow. */
export function isDistant(loginMs: number): boolean {
  return loginMs >= DISTANT_LOGIN_MS;
}

/** How long one read of a pool may take. */
export function statementTimeoutOf({ pool }: Database): number {
  return pool.options.query_timeout! - CLIENT_GRACE_MS;
}

/** Returns a {@link Database.startSpan}. */
export function spansOf(tracer: Tracer, url: string): () => Span<"transaction"> | undefined {
  const database = decodeURIComponent(readDatabaseUrl(url).database);
  const start = {
    name: `TRANSACTION ${database}`,
    attributes: {
      "db.system.name": "postgresql",
      "db.namespace": database,
      "db.operation.name": "TRANSACTION",
    },
  } as const;
  return () => tracer.start("transaction", start);
}

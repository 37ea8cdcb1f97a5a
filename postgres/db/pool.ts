import { setTimeout as delay } from "node:timers/promises";
import { callbackify } from "node:util";
import pg from "pg";

import { type Logger } from "#runtime/log.ts";
import { createSemaphore, type Semaphore } from "#runtime/semaphore.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

import { Client } from "./client.ts";
import { conditionOf } from "./errors.ts";
import { createListener, type Listener } from "./listener.ts";
import { createNotifier, type Notifier } from "./notifier.ts";
import { loanOf, type Profile, ProfiledPool, SharedClient, type SmallPlan } from "./budget/profile.ts";
import { rejectUnreplicatedCommits } from "./replication.ts";
import { setUpSession } from "./session.ts";
import { connectAndReadSlots, SMALL_BELOW } from "./budget/slots.ts";

// In local time, pg drops the seconds of the offsets that zones had before standard time, and so sends another instant.
pg.defaults.parseInputDatesAsUTC = true;

/** The connection pools for one database. Code outside postgres/ only creates it, passes it on and disposes of it. */
export interface Database extends AsyncDisposable {
  /** The main pool. */
  readonly pool: pg.Pool;
  /**
   * One separate connection for {@link probe}, heartbeats, lease renewals and other short statements that must not queue
   * behind the work in the main pool.
   */
  readonly probes: pg.Pool;
  /** Connects only while it is used. A process uses that of one of its pools, so that it needs one connection. */
  readonly listener: Listener;
  /** The one notifier of a channel on the main pool, so that the notifications of all callers are batched together. */
  readonly notifierOf: (channel: string) => Notifier;
  /** Closes the main pool's connections without waiting for the server, which fails their statements. It stays usable. */
  readonly dropConnections: () => void;
  /** Present if this is a share of another database's pool. See {@link sharePool}. */
  readonly share?: Share;
  /** The connection that every `read` uses, within `onOneConnection`. */
  readonly held?: { readonly client: pg.PoolClient; shouldClose: boolean };
  /** Starts a transaction's span if it is sampled. Absent if tracing is off. */
  readonly startSpan?: () => Span<"transaction"> | undefined;
}

/** What `pg_stat_activity` calls a connection, and how long its statements may run. */
export type SessionLimits = Pick<DatabaseOptions, "applicationName" | "statementTimeoutMs">;

/** The reads that borrow connections from a pool, under other limits than the pool's own. */
export interface Share {
  readonly own: SessionLimits;
  /** Restored before a connection goes back to the pool. */
  readonly pool: SessionLimits;
  /** Lets one of them run at a time if the pool itself borrows, and so has few connections. */
  readonly turns: Semaphore;
  readonly connections: { used: number; waiting: number };
}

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
  /** The probe connection of another database with the same URL, which must outlive this one. Default: its own. */
  readonly probes?: pg.Pool | undefined;
  /** The process's profile. Without it, or without `small`, the pool always has its own `poolSize` connections. */
  readonly profile?: Profile | undefined;
  readonly small?: SmallPlan | undefined;
  /** The class of its connections. */
  readonly Client?: typeof pg.Client;
  /** Receives warnings about connections that are lost while idle. */
  readonly logger: Logger;
  /** Traces the transactions. */
  readonly tracer?: Tracer | undefined;
}

/** How much longer than the statement timeout a client waits for the server to enforce it. */
export const CLIENT_GRACE_MS = 1_000;

const PROBE_TIMEOUT_MS = 1_000;
const CLOSE_TIMEOUT_MS = 5_000;
/**
 * Without a maximum lifetime, a busy connection would never notice a changed password or DNS record. Reconnecting and
 * preparing statements again is cheap at this interval.
 */
const MAX_LIFETIME_S = 300;

/**
 * Connects on first use and reconnects after an outage, so it never needs to be recreated. Waiting for a connection,
 * running a statement and idling in a transaction all have timeouts. Every new connection goes through
 * `setUpSession`, so an unsupported database counts as unavailable.
 */
export function createDatabase(options: DatabaseOptions): Database {
  const { url, logger, profile } = options;
  const createPool = (
    size: number,
    connectTimeoutMs: number,
    statementTimeoutMs: number,
    small?: SmallPlan,
  ): pg.Pool => {
    const own = {
      statement_timeout: String(statementTimeoutMs),
      idle_in_transaction_session_timeout: String(statementTimeoutMs),
      ...(options.readOnly === true && { default_transaction_read_only: "on" }),
      ...options.settings,
    };
    // Stalled workers and older processes are found by this name, so the URL must not override it.
    const settings = { application_name: options.applicationName, ...own };
    const config = {
      Client: options.Client ?? Client,
      connectionString: url,
      // Under its real name, a session that does not show its feature level yet would look like an older process.
      application_name: "weir connecting",
      max: size,
      pipeline: options.pipeline,
      connectionTimeoutMillis: connectTimeoutMs,
      query_timeout: statementTimeoutMs + CLIENT_GRACE_MS,
      idleTimeoutMillis: 30_000,
      maxLifetimeSeconds: MAX_LIFETIME_S,
      verify: callbackify((client: pg.PoolClient) =>
        setUpSession(client, { url, timeoutMs: connectTimeoutMs, settings }),
      ),
    };
    const pool = profile && small ? new ProfiledPool(config, profile, small, own) : new pg.Pool(config);
    // The pool does not listen for errors on a checked-out client, so losing the connection between two statements
    // would crash the process. The client's user gets the error from its next statement.
    pool.on("connect", (client) => client.on("error", () => {}));
    pool.on("connect", rejectUnreplicatedCommits);
    pool.on("error", (error) => logger.warn("An idle connection to PostgreSQL was lost", { error }));
    return pool;
  };
  const pool = createPool(
    options.poolSize,
    options.connectTimeoutMs,
    options.statementTimeoutMs,
    options.small,
  );
  const probes = options.probes ?? createPool(1, PROBE_TIMEOUT_MS, PROBE_TIMEOUT_MS);
  const clients = new Set<pg.Client>();
  pool.on("connect", (client) => clients.add(client)).on("remove", (client) => clients.delete(client));
  const close = async (): Promise<void> => {
    const closed = Promise.all([pool.end(), probes === options.probes || probes.end()]);
    const timeout = delay(CLOSE_TIMEOUT_MS, "timeout", { ref: false });
    if ((await Promise.race([closed, timeout])) === "timeout")
      logger.warn("PostgreSQL did not close its connections in time", { timeoutMs: CLOSE_TIMEOUT_MS });
  };
  const notifiers = new Map<string, Notifier>();
  let closing: Promise<void> | undefined;
  return {
    pool,
    probes,
    listener: createListener(url, logger),
    notifierOf(channel) {
      if (!notifiers.has(channel)) notifiers.set(channel, createNotifier(pool, channel));
      return notifiers.get(channel)!;
    },
    dropConnections() {
      for (const client of clients) client.connection.stream.destroy();
    },
    ...(options.tracer && { startSpan: spansOf(options.tracer, url) }),
    [Symbol.asyncDispose]: () => (closing ??= close()),
  };
}

/** Creates the profile of a process, whose shared pool has these options. Dispose of it after the pools that use it. */
export function createProfile(options: DatabaseOptions): Profile & AsyncDisposable {
  const { url, connectTimeoutMs, logger } = options;
  const db = createDatabase({ ...options, Client: SharedClient });
  let answer: Promise<boolean> | undefined;
  let isNormal = false;
  async function ask(): Promise<boolean> {
    const { allowed } = await connectAndReadSlots(url, connectTimeoutMs);
    isNormal = allowed >= SMALL_BELOW;
    if (!isNormal) logger.info("PostgreSQL allows few connections, so the pools are small", { allowed });
    return !isNormal;
  }
  return {
    shared: db.pool,
    get isNormal() {
      return isNormal;
    },
    isSmall: () =>
      (answer ??= ask().catch((error: unknown) => {
        answer = undefined;
        throw error;
      })),
    [Symbol.asyncDispose]: () => db[Symbol.asyncDispose](),
  };
}

/**
 * Lets `read` use the connections of `db` under other limits, which costs two more short statements per read. The caller
 * limits how many reads run at once. `pool` are the limits that `db` was created with. Only `db` needs to be disposed of.
 */
export function sharePool(db: Database, pool: SessionLimits, own: SessionLimits): Database {
  const turns = createSemaphore({ concurrency: 1, queue: 1_000, waitMs: own.statementTimeoutMs });
  return { ...db, share: { own, pool, turns, connections: { used: 0, waiting: 0 } } };
}

/** How long one read of a pool, or of a share of it, may take. */
export function statementTimeoutOf({ pool, share }: Database): number {
  return share?.own.statementTimeoutMs ?? pool.options.query_timeout! - CLIENT_GRACE_MS;
}

function spansOf(tracer: Tracer, url: string): () => Span<"transaction"> | undefined {
  const database = decodeURIComponent(new URL(url).pathname.slice(1));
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

/**
 * Returns a one-line reason if the database is unavailable, otherwise undefined. Takes at most one second.
 *
 * @param asked a statement that is running on the probe connection anyway, and so saves one.
 */
export async function probe(
  db: Database,
  name = "PostgreSQL",
  asked?: Promise<unknown>,
): Promise<string | undefined> {
  const pool = loanOf(db.pool)?.from ?? db.pool;
  const result = Promise.all([asked ?? db.probes.query("select 1"), connectIfNoneIdle(pool)]).then(
    () => undefined,
    (error: unknown) =>
      `${name} ${conditionOf(error)}: ${error instanceof Error ? error.message : String(error)}`,
  );
  const timeoutMessage = `${name} is unavailable: no response within ${PROBE_TIMEOUT_MS} ms`;
  return Promise.race([result, delay(PROBE_TIMEOUT_MS, timeoutMessage, { ref: false })]);
}

/**
 * The next caller would need a new connection, which the server may reject even though the probe connection still
 * works.
 */
async function connectIfNoneIdle(pool: pg.Pool): Promise<void> {
  if (pool.idleCount > 0 || pool.totalCount >= pool.options.max) return;
  const client = await pool.connect();
  client.release();
}

/** Counts the connections of the main pool or of a share of it, and the callers waiting for one. */
export function countConnections(db: Database): { idle: number; used: number; waiting: number } {
  if (db.share !== undefined) return { idle: 0, ...db.share.connections };
  const loan = loanOf(db.pool);
  if (loan !== undefined) return { idle: 0, used: loan.used, waiting: loan.permits.waiting };
  const { idleCount, totalCount, waitingCount } = db.pool;
  return { idle: idleCount, used: totalCount - idleCount, waiting: waitingCount };
}

import { setTimeout as delay } from "node:timers/promises";
import { callbackify } from "node:util";
import pg from "pg";

import { DURABLE_COMMIT } from "#core/outbox/sql-parts.ts";
import { Client } from "#postgres-client/client.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

import { guardSession } from "../db/sessions/dead-sessions.ts";
import { isPermissionDenied, isUndefinedObject } from "../db/errors.ts";
import { ignoreStatementNames, type Statement } from "../db/pipeline.ts";
import { rejectUnreplicatedCommits } from "../db/replication.ts";
import { REQUIRED_SETTINGS, setConfigs } from "../db/sessions/session.ts";
import { CommitUnknownError, pipelinedTransaction, type Tx } from "../db/tx.ts";
import { VerifiedPool } from "../db/sessions/verified-pool.ts";

/** The connections to an application's database that has an outbox. */
export interface OutboxDatabase extends AsyncDisposable {
  /** The outbox's id in WEIR_OUTBOXES. */
  readonly id: string;
  /**
   * Runs `work` in a durable READ COMMITTED {@link pipelinedTransaction} with Weir's settings, whatever the database's defaults.
   *
   * @throws OutboxError if anything fails.
   */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /** Runs one statement without parameters as such a transaction, in one round trip, and returns its rows. */
  query<Row>(text: string): Promise<Row[]>;
  /** The statements that commit such a transaction and begin the next, in the middle of a pipeline. */
  readonly commitAndBegin: readonly Statement[];
}

/** Weir's own database, and a pool on it that has PostgreSQL's default planner settings. */
export interface OutboxHost {
  readonly url: string;
  readonly pool: pg.Pool;
}

/** Options for {@link openOutboxDatabase}. */
export interface OutboxDatabaseOptions {
  readonly id: string;
  readonly url: string;
  /** Shown in pg_stat_activity. */
  readonly applicationName: string;
  readonly poolSize: number;
  readonly connectTimeoutMs: number;
  /** The limit on one statement, and on the pause between two statements of a transaction. */
  readonly timeoutMs: number;
  readonly log: Logger;
  /** An outbox with the host's URL uses the host's pool. */
  readonly host?: OutboxHost;
}

/** An outbox could not be read or written. The message tells an operator why, and never contains the URL. */
export class OutboxError extends Error {
  override readonly name = "OutboxError";
  constructor(cause: unknown) {
    super(describe(cause), { cause });
  }
}

const CLOSE_TIMEOUT_MS = 2_000;

// Only PostgreSQL 17 and newer have transaction_timeout.
const APPLY_SETTINGS: Statement = {
  name: "outbox.settings",
  text: `select ${setConfigs(REQUIRED_SETTINGS, "transaction")}, ${DURABLE_COMMIT},
    case when pg_catalog.current_setting('transaction_timeout', true) <> '0'
      then pg_catalog.set_config('transaction_timeout', '0', true) end`,
};

/**
 * Connects on first use. Unlike Weir's own pools it keeps no session state behind a pooler, so it works
 * in transaction mode too. For the same reason, only the statements of pipelines may have names.
 */
export function openOutboxDatabase(options: OutboxDatabaseOptions): OutboxDatabase {
  const { id, timeoutMs, log, host } = options;
  const pool = new VerifiedPool({
    Client,
    connectionString: options.url,
    application_name: options.applicationName,
    max: options.poolSize,
    connectionTimeoutMillis: options.connectTimeoutMs,
    query_timeout: timeoutMs + 1_000,
    idleTimeoutMillis: 30_000,
    maxLifetimeSeconds: 300,
    verify: callbackify(async (client: pg.PoolClient & { readonly processID?: number }) => {
      const { rows } = await client.query<{ pid: number }>("select pg_catalog.pg_backend_pid() as pid");
      if (rows[0]!.pid === client.processID) await guardSession(client, options.url);
      else ignoreStatementNames(client);
    }),
  });
  // A checked-out client without a listener would crash the process. Its user gets the error from the next statement.
  pool.on("connect", (client) => client.on("error", () => {}));
  pool.on("connect", rejectUnreplicatedCommits);
  pool.on("error", (error) => log.warn("An idle connection to an outbox was lost", { outbox: id, error }));
  const setUp = [
    { text: "set transaction isolation level read committed" },
    APPLY_SETTINGS,
    { text: `set local statement_timeout = ${timeoutMs}` },
  ];
  const opening = [...setUp, { text: `set local idle_in_transaction_session_timeout = ${timeoutMs}` }];
  const fail = (error: unknown): never => {
    throw new OutboxError(error);
  };
  const chosen = host?.url === options.url ? host.pool : pool;
  return {
    id,
    transaction: (work) =>
      pipelinedTransaction({ pool: chosen }, (tx) => {
        for (const statement of opening) tx.defer(statement);
        return work(tx);
      }).catch(fail),
    async query<Row>(text: string) {
      const results: unknown = await chosen
        .query([...setUp.map((each) => each.text), text].join("; "))
        .catch(fail);
      return (results as { rows: Row[] }[]).at(-1)!.rows;
    },
    commitAndBegin: [{ text: "commit" }, { text: "begin" }, ...opening],
    [Symbol.asyncDispose]: () =>
      Promise.race([pool.end(), delay(CLOSE_TIMEOUT_MS, undefined, { ref: false })]),
  };
}

function describe(error: unknown): string {
  // The reason may be a statement that was sent with COMMIT, such as one that found the disk full.
  if (error instanceof CommitUnknownError && error.cause instanceof pg.DatabaseError)
    return error.cause.message;
  if (isUndefinedObject(error))
    return `the outbox schema is not installed: run \`${weirCommand("outbox install")}\``;
  // Connecting to a name with several addresses fails with one error for each, and no message of its own.
  const first: unknown = error instanceof AggregateError ? error.errors[0] : error;
  const message = first instanceof Error ? first.message : String(first);
  return isPermissionDenied(error) ? `${message}: see the relay's grants in docs/guides/outbox.md` : message;
}

import pg from "pg";

import { type Span } from "#runtime/telemetry/tracing.ts";

import { classify, isReadOnly } from "./errors.ts";
import { shouldReplaceReadOnly } from "./sessions/login-backoff.ts";
import { runPipeline, type Statement } from "./pipeline.ts";
import { type Database } from "./pool.ts";

declare const open: unique symbol;

const COMMIT: Statement = { text: "commit" };
const ENDED = "The transaction has ended and cannot run further statements.";

/**
 * An open transaction. Functions that must commit together with other writes take one, so they cannot run on their own.
 */
export interface Tx {
  readonly [open]: true;
  /** Runs one statement within the transaction. */
  query<R extends pg.QueryResultRow>(statement: pg.QueryConfig): Promise<pg.QueryResult<R>>;
  /** Runs statements, which may include `COPY … FROM STDIN`, in one round trip. It stops at the first that fails. */
  pipeline(statements: readonly Statement[]): Promise<readonly pg.QueryResult[]>;
  /**
   * Queues a statement, which runs before any later statement. It saves a round trip if a pipeline or the commit comes next.
   * If it fails, so does whatever comes next.
   */
  defer<R extends pg.QueryResultRow>(statement: Statement): DeferredResult<R>;
  /** Sends the deferred statements now, if there are any. */
  flush(): Promise<void>;
  /** Makes any further statement throw, so that only the commit can follow what has been deferred. */
  seal(reason: string): void;
  /** Listeners are called in order when the transaction has ended. If `isCommitted` is false, it has failed or its outcome is unknown. */
  onEnd(listener: (isCommitted: boolean) => void): void;
}

/** Returns the result of a deferred statement. Throws if the statement has not run yet. */
export type DeferredResult<R extends pg.QueryResultRow> = () => pg.QueryResult<R>;

/**
 * The connection was lost during COMMIT, so the transaction may or may not have committed. The writes in lib/postgres/ are
 * designed so that repeating the call is correct either way.
 */
export class CommitUnknownError extends Error {
  override readonly name = "CommitUnknownError";
  constructor(cause: unknown) {
    super(
      "The connection to PostgreSQL was lost during COMMIT. The transaction may or may not have committed.",
      {
        cause,
      },
    );
  }
}

/** Thrown by a transaction's work to roll back on purpose. Unlike with other errors, the connection is known to be sound. */
export class RollbackError extends Error {}

/** The parts of a {@link Database} that a transaction needs. */
export interface TransactionSource extends Pick<Database, "pool"> {
  readonly startSpan?: () => Pick<Span<"transaction">, "set" | "end"> | undefined;
}

/** Options for {@link transaction}. */
export interface TransactionOptions {
  /** How long each of its statements may wait for a lock. */
  readonly lockTimeoutMs?: number;
}

/**
 * Runs `work` in a transaction and commits it. If `work` throws, the transaction is rolled back and the error is
 * rethrown. A connection that has failed is closed instead of reused.
 *
 * @throws CommitUnknownError if the response to COMMIT never arrived.
 */
export function transaction<T>(
  db: TransactionSource,
  work: (tx: Tx) => Promise<T>,
  options: TransactionOptions = {},
): Promise<T> {
  return runTransaction(db, async (tx) => {
    await tx.query({ text: beginning(options).join("; ") });
    return work(tx);
  });
}

/**
 * Like {@link transaction}, but BEGIN is deferred too. If `work` only defers statements, the transaction takes one round trip,
 * and each pipeline adds another.
 */
export function pipelinedTransaction<T>(
  db: TransactionSource,
  work: (tx: Tx) => Promise<T>,
  options: TransactionOptions = {},
): Promise<T> {
  return runTransaction(db, async (tx) => {
    for (const text of beginning(options)) tx.defer({ text });
    return work(tx);
  });
}

function beginning({ lockTimeoutMs }: TransactionOptions): readonly string[] {
  return lockTimeoutMs === undefined ? ["begin"] : ["begin", `set local lock_timeout = ${lockTimeoutMs}`];
}

/** Lends a connection to one transaction, traces it, and rolls it back if it fails. */
async function runTransaction<T>(db: TransactionSource, work: (tx: Tx) => Promise<T>): Promise<T> {
  const listeners: ((isCommitted: boolean) => void)[] = [];
  let isCommitted = false;
  const span = db.startSpan?.();
  let client: pg.PoolClient | undefined;
  try {
    client = await db.pool.connect();
    const value = await commitAfter(client, work, (listener) => void listeners.push(listener));
    isCommitted = true;
    client.release();
    span?.end();
    return value;
  } catch (error) {
    client?.release(await rollBack(client, error));
    if (error instanceof pg.DatabaseError && error.code !== undefined)
      span?.set({ "db.response.status_code": error.code });
    span?.end(error instanceof pg.DatabaseError ? (error.code ?? error.name) : nameOf(error));
    throw error;
  } finally {
    for (const listener of listeners) listener(isCommitted);
  }
}

function nameOf(error: unknown): string {
  return error instanceof Error ? error.name : "Error";
}

/** Calls `work` with a {@link Tx} that cannot be used once it has settled, and then commits. */
async function commitAfter<T>(
  client: pg.PoolClient,
  work: (tx: Tx) => Promise<T>,
  onEnd: Tx["onEnd"],
): Promise<T> {
  const deferred: { readonly statement: Statement; result?: pg.QueryResult | undefined }[] = [];
  let refusal: string | undefined;

  function checkOpen(): void {
    if (refusal !== undefined) throw new Error(refusal);
  }
  /** Sends the deferred statements and then these, whose results it returns. */
  async function send(statements: readonly Statement[]): Promise<readonly pg.QueryResult[]> {
    const before = deferred.splice(0);
    const results = [
      ...(await runPipeline(client, [...before.map((each) => each.statement), ...statements])),
    ];
    for (const each of before) each.result = results.shift();
    return results;
  }
  const tx: Omit<Tx, typeof open> = {
    query(statement) {
      checkOpen();
      if (deferred.length === 0) return client.query(statement);
      return send([]).then(() => {
        checkOpen();
        return client.query(statement);
      });
    },
    pipeline(statements) {
      checkOpen();
      return send(statements);
    },
    defer(statement) {
      checkOpen();
      const entry: (typeof deferred)[number] = { statement };
      deferred.push(entry);
      return () => {
        if (entry.result === undefined) throw new Error("The deferred statement has not run yet.");
        return entry.result;
      };
    },
    async flush() {
      if (refusal === ENDED) throw new Error(ENDED);
      if (deferred.length > 0) await send([]);
    },
    seal: (reason) => void (refusal ??= reason),
    onEnd,
  };

  const value = await work(tx as Tx).finally(() => (refusal = ENDED));
  const committing =
    deferred.length === 0 ? client.query("commit") : send([COMMIT]).then(([result]) => result!);
  const { command } = await committing.catch((error: unknown) => {
    throw classify(error) === "unavailable" ? new CommitUnknownError(error) : error;
  });
  // COMMIT of a failed transaction succeeds, but with the command tag ROLLBACK.
  if (command !== "COMMIT")
    throw new Error("PostgreSQL rolled the transaction back because one of its statements had failed.");
  return value;
}

/**
 * Returns whether the connection must be closed. It is reused only if PostgreSQL still responds on it and is still the
 * primary. After a failover, a new connection finds the new primary.
 */
async function rollBack(client: pg.PoolClient, error: unknown): Promise<boolean> {
  if (!(error instanceof pg.DatabaseError || error instanceof RollbackError)) return true;
  if (isReadOnly(error) && shouldReplaceReadOnly(client)) return true;
  return client.query("rollback").then(
    () => false,
    () => true,
  );
}

import pg from "pg";

import { type Span } from "#runtime/tracing.ts";

import { copyInto } from "./copy.ts";
import { classify, isReadOnly } from "./errors.ts";
import { type Database } from "./pool.ts";

declare const open: unique symbol;

/**
 * An open transaction. Functions that must commit together with other writes take one, so they cannot run on their own.
 */
export interface Tx {
  readonly [open]: true;
  /** Runs one statement within the transaction. */
  query<R extends pg.QueryResultRow>(statement: pg.QueryConfig): Promise<pg.QueryResult<R>>;
  /** Runs a `COPY … FROM STDIN` with its whole input. Other statements may precede the COPY in `text`. */
  copy(text: string, data: Uint8Array): Promise<void>;
}

/**
 * The connection was lost during COMMIT, so the transaction may or may not have committed. The writes in postgres/ are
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
export async function transaction<T>(
  db: TransactionSource,
  work: (tx: Tx) => Promise<T>,
  options: TransactionOptions = {},
): Promise<T> {
  const span = db.startSpan?.();
  try {
    const value = await run(db, work, options);
    span?.end();
    return value;
  } catch (error) {
    if (error instanceof pg.DatabaseError && error.code !== undefined)
      span?.set({ "db.response.status_code": error.code });
    span?.end(error instanceof pg.DatabaseError ? (error.code ?? error.name) : nameOf(error));
    throw error;
  }
}

function nameOf(error: unknown): string {
  return error instanceof Error ? error.name : "Error";
}

async function run<T>(
  { pool }: TransactionSource,
  work: (tx: Tx) => Promise<T>,
  { lockTimeoutMs }: TransactionOptions,
): Promise<T> {
  const client = await pool.connect();
  let ended = false;
  const assertOpen = (): void => {
    if (ended) throw new Error("The transaction has ended and cannot run further statements.");
  };
  const tx = {
    query: (statement: pg.QueryConfig) => {
      assertOpen();
      return client.query(statement);
    },
    copy: (text: string, data: Uint8Array) => {
      assertOpen();
      return copyInto(client, text, data);
    },
  } as Tx;
  try {
    await client.query(
      lockTimeoutMs === undefined ? "begin" : `begin; set local lock_timeout = ${lockTimeoutMs}`,
    );
    const value = await work(tx);
    ended = true;
    await commit(client);
    client.release();
    return value;
  } catch (error) {
    ended = true;
    client.release(await rollBack(client, error));
    throw error;
  }
}

async function commit(client: pg.PoolClient): Promise<void> {
  let command: string;
  try {
    ({ command } = await client.query("commit"));
  } catch (error) {
    throw classify(error) === "unavailable" ? new CommitUnknownError(error) : error;
  }
  // COMMIT of a failed transaction succeeds, but with the command tag ROLLBACK.
  if (command !== "COMMIT")
    throw new Error("PostgreSQL rolled the transaction back because one of its statements had failed.");
}

/**
 * Returns whether the connection must be closed. It is reused only if PostgreSQL still responds on it and is still the
 * primary. After a failover, a new connection finds the new primary.
 */
async function rollBack(client: pg.PoolClient, error: unknown): Promise<boolean> {
  if (!(error instanceof pg.DatabaseError) || isReadOnly(error)) return true;
  return client.query("rollback").then(
    () => false,
    () => true,
  );
}

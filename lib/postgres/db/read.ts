import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";

import { isLockTimeout, isQueryTimeout, QueryTimeoutError } from "./errors.ts";
import { type Database } from "./pool.ts";
import { factsOf } from "./sessions/session.ts";

/**
 * A connection is replaced once the text of its prepared statements exceeds this length. Each character costs
 * PostgreSQL 100 to 400 bytes of memory, if the statement reads a table with the usual number of partitions.
 */
const MAX_PREPARED_CHARS = 150_000;
/** Eight months and the default partition. A plan has a part for each, so with more a statement counts as longer. */
const USUAL_PARTITIONS = 9;
/** Longer statements are not prepared: they combine dozens of conditions and are rarely repeated. */
const MAX_STATEMENT_CHARS = 15_000;
const CANCEL_INTERVAL_MS = 250;

/**
 * Settings for the retry after a lock timeout, such as one caused by VACUUM FULL on a partition. A generic plan locks
 * every partition, but a custom plan locks only those that it reads. The lock timeout is just below the statement
 * timeout, so that the error shows that a lock was the cause.
 */
const USE_CUSTOM_PLANS = `select set_config('plan_cache_mode', 'force_custom_plan', false),
  set_config('lock_timeout', (setting::int8 * 9 / 10)::text, false) from pg_settings where name = 'statement_timeout'`;

/** The names of a connection's prepared statements, and the total length that they count as. */
interface PreparedStatements {
  readonly names: Set<string>;
  length: number;
}

const prepared = new WeakMap<pg.PoolClient, PreparedStatements>();

/**
 * Runs one read-only statement and returns its rows.
 *
 * @param signal aborting it cancels the statement and rejects with the signal's reason.
 * @throws QueryTimeoutError if the statement exceeds the statement timeout of the pool.
 */
export function read<R extends pg.QueryResultRow>(
  db: Database,
  statement: pg.QueryConfig,
  signal?: AbortSignal,
): Promise<readonly R[]> {
  return onOneConnection(db, (one) => runStatement<R>(one, statement, signal), signal);
}

/**
 * Gives `work` a database whose reads all use one connection, until it ends. They therefore reach one server, even if
 * the URL leads to a load balancer.
 */
export async function onOneConnection<T>(
  db: Database,
  work: (db: Database) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  signal?.throwIfAborted();
  if (db.borrowed !== undefined) return work(db);
  const client = await db.pool.connect();
  const borrowed = { client, shouldClose: false };
  try {
    return await work({ ...db, borrowed });
  } finally {
    client.release(borrowed.shouldClose || (prepared.get(client)?.length ?? 0) > MAX_PREPARED_CHARS);
  }
}

async function runStatement<R extends pg.QueryResultRow>(
  db: Database,
  statement: pg.QueryConfig,
  signal: AbortSignal | undefined,
): Promise<readonly R[]> {
  const borrowed = db.borrowed!;
  const { client } = borrowed;
  let cancelling: AsyncDisposable | undefined;
  const cancel = (): void => {
    cancelling = keepCancelling(db, client);
  };
  // Outside the `try`, so that a caller who gave up while waiting for the connection does not close it.
  signal?.throwIfAborted();
  try {
    signal?.addEventListener("abort", cancel);
    try {
      // Move the rows out of pg's result. Callbacks in V8's old generation still refer to it, so the rows would survive
      // scavenges and make them much slower.
      return (await client.query<R>(trackPrepared(client, statement))).rows.splice(0);
    } catch (error) {
      if (!isLockTimeout(error)) throw error;
    }
    // The changed session settings make the connection unfit for reuse.
    borrowed.shouldClose = true;
    await client.query(USE_CUSTOM_PLANS);
    signal?.throwIfAborted();
    return (await client.query<R>(withoutName(statement))).rows;
  } catch (error) {
    borrowed.shouldClose ||= !(error instanceof pg.DatabaseError);
    return rethrow(error, signal);
  } finally {
    signal?.removeEventListener("abort", cancel);
    // A late cancel request would hit the connection's next user.
    await cancelling?.[Symbol.asyncDispose]();
  }
}

/**
 * Cancels a connection's statement again and again, until disposed. Once is not enough: PostgreSQL ignores a cancellation
 * that arrives before the statement, and a statement on the probe connection can time out.
 */
function keepCancelling(db: Database, client: pg.PoolClient): AsyncDisposable {
  const ended = new AbortController();
  const { signal } = ended;
  const repeating = (async () => {
    while (!signal.aborted) {
      await db.probes.query("select pg_cancel_backend($1)", [factsOf(client)?.pid]).catch(() => {});
      await delay(CANCEL_INTERVAL_MS, undefined, { signal }).catch(() => {});
    }
  })();
  return {
    [Symbol.asyncDispose]() {
      ended.abort();
      return repeating;
    },
  };
}

function rethrow(error: unknown, signal: AbortSignal | undefined): never {
  signal?.throwIfAborted();
  throw isQueryTimeout(error) || isLockTimeout(error) ? new QueryTimeoutError(error) : error;
}

/** Counts the statement towards the connection's limit, or removes its name if it is too long to prepare. */
function trackPrepared(client: pg.PoolClient, statement: pg.QueryConfig): pg.QueryConfig {
  const { name, text } = statement;
  if (name === undefined) return statement;
  if (text.length > MAX_STATEMENT_CHARS) return withoutName(statement);
  const entry = prepared.getOrInsertComputed(client, () => ({ names: new Set(), length: 0 }));
  if (!entry.names.has(name)) entry.length += text.length * weightOf(client, text);
  entry.names.add(name);
  return statement;
}

function weightOf(client: pg.PoolClient, text: string): number {
  const counts = Object.entries(factsOf(client)?.partitions ?? {}).map(([table, count]) =>
    text.includes(table) ? count : 0,
  );
  return Math.max(USUAL_PARTITIONS, ...counts) / USUAL_PARTITIONS;
}

function withoutName(statement: pg.QueryConfig): pg.QueryConfig {
  const unnamed = { ...statement };
  delete unnamed.name;
  return unnamed;
}

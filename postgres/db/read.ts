import pg from "pg";

import { isLockTimeout, isQueryTimeout, QueryTimeoutError } from "./errors.ts";
import { type Database } from "./pool.ts";

/**
 * Characters of the statements with a name whose plans a connection keeps, at most; with more it is closed, and another is opened for the next.
 * In a store of eight months a character takes 100 to 400 bytes of PostgreSQL's memory.
 */
const MAX_PREPARED_CHARS = 150_000;
/** A longer statement loses its name: it has been put together of dozens of conditions, and is seldom asked again. */
const MAX_STATEMENT_CHARS = 15_000;

/**
 * For what met a locked table, such as a month under VACUUM FULL: a plan that is kept locks all months, one for these values alone only those that
 * it reads. It waits for them nearly as long as a statement may, so that the error says what it waited for.
 */
const USE_CUSTOM_PLANS = `select set_config('plan_cache_mode', 'force_custom_plan', false),
  set_config('lock_timeout', (setting::int8 * 9 / 10)::text, false) from pg_settings where name = 'statement_timeout'`;

/** The names that a connection knows, and the characters of their statements. */
interface PreparedStatements {
  readonly names: Set<string>;
  length: number;
}

const prepared = new WeakMap<pg.PoolClient, PreparedStatements>();

/**
 * The rows of one statement that only reads.
 *
 * @param signal when it is raised PostgreSQL is told to stop, and the read rejects with the signal's reason.
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function read<R extends pg.QueryResultRow>(
  db: Database,
  statement: pg.QueryConfig,
  signal?: AbortSignal,
): Promise<readonly R[]> {
  signal?.throwIfAborted();
  const client: pg.PoolClient & { readonly processID?: number } = await db.pool.connect();
  let cancelled: Promise<unknown> | undefined;
  const cancel = (): void => {
    cancelled = db.probes.query("select pg_cancel_backend($1)", [client.processID]).catch(() => {});
  };
  let shouldClose = false;
  try {
    signal?.throwIfAborted();
    signal?.addEventListener("abort", cancel);
    try {
      // Taken out of pg's result, to which its callbacks lead from V8's old generation: there all rows outlived the next scavenges, which took 7 ms
      // for that, and take 2.
      return (await client.query<R>(trackPrepared(client, statement))).rows.splice(0);
    } catch (error) {
      if (!isLockTimeout(error)) throw error;
    }
    // Of no use for others then.
    shouldClose = true;
    await client.query(USE_CUSTOM_PLANS);
    signal?.throwIfAborted();
    return (await client.query<R>(withoutName(statement))).rows;
  } catch (error) {
    shouldClose ||= !(error instanceof pg.DatabaseError);
    signal?.throwIfAborted();
    throw isQueryTimeout(error) || isLockTimeout(error) ? new QueryTimeoutError(error) : error;
  } finally {
    signal?.removeEventListener("abort", cancel);
    // Or the one who has the connection next would be told to stop.
    await cancelled;
    client.release(shouldClose || (prepared.get(client)?.length ?? 0) > MAX_PREPARED_CHARS);
  }
}

/** The statement as it is to be sent. */
function trackPrepared(client: pg.PoolClient, statement: pg.QueryConfig): pg.QueryConfig {
  const { name, text } = statement;
  if (name === undefined) return statement;
  if (text.length > MAX_STATEMENT_CHARS) return withoutName(statement);
  const entry = prepared.get(client) ?? { names: new Set(), length: 0 };
  prepared.set(client, entry);
  if (!entry.names.has(name)) entry.length += text.length;
  entry.names.add(name);
  return statement;
}

function withoutName(statement: pg.QueryConfig): pg.QueryConfig {
  const unnamed = { ...statement };
  delete unnamed.name;
  return unnamed;
}

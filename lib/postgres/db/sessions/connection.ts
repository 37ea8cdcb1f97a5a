import type pg from "pg";

import { Client } from "#postgres-client/client.ts";

/**
 * What is between the client and PostgreSQL: nothing that takes part in the protocol, a pooler that gives the client a
 * backend of its own, or a pooler that shares backends between clients (transaction or statement mode).
 */
export type Pooling = "none" | "session" | "transaction";

/** What {@link inspectConnection} found. */
export interface ConnectionFacts {
  readonly pooling: Pooling;
  /** The backend's process id. Behind a pooler, pg's `processID` is a random number instead. */
  readonly pid: number;
  /** Changes when the URL leads to another server or database, and when the server restarts. */
  readonly instance: string;
  /** The major version, such as 18. */
  readonly version: number;
  /** The minor release, such as 7 for 18.7. */
  readonly minor: number;
  readonly encoding: string;
  readonly synchronousCommit: string;
  /** How many partitions with rows each partitioned table has, at any level, by its name with the schema. */
  readonly partitions: Readonly<Record<string, number>>;
}

const READ_FACTS = `
with recursive tree (partrelid, child) as (
  select partrelid, inhrelid from pg_catalog.pg_partitioned_table join pg_catalog.pg_inherits on inhparent = partrelid
  union all
  select partrelid, inhrelid from tree join pg_catalog.pg_inherits on inhparent = child
)
select pg_catalog.pg_backend_pid() as pid, pg_catalog.current_setting('server_version_num')::int / 10000 as version,
  pg_catalog.current_setting('server_version_num')::int % 10000 as minor,
  pg_catalog.concat(pg_catalog.current_database(), ' ', extract(epoch from pg_catalog.pg_postmaster_start_time())) as instance,
  pg_catalog.current_setting('server_encoding') as encoding,
  pg_catalog.current_setting('synchronous_commit') as "synchronousCommit",
  (select coalesce(pg_catalog.json_object_agg(name, count), '{}') from (
    select (pg_catalog.pg_identify_object('pg_catalog.pg_class'::pg_catalog.regclass, partrelid, 0)).identity as name, pg_catalog.count(*)
    from tree where child not in (select partrelid from pg_catalog.pg_partitioned_table) group by partrelid
  ) as tables) as partitions`;

type Facts = Omit<ConnectionFacts, "pooling">;

/** The check of a pooler's mode, and the open connections that rely on it. */
interface PoolerCheck {
  readonly isShared: Promise<boolean>;
  readonly clients: Set<pg.ClientBase>;
}

/** By URL. A pooler that restarts, perhaps in another mode, closes every connection, and so is checked again. */
const poolerChecks = new Map<string, PoolerCheck>();

/**
 * Describes a new connection to `url`. It leaves no state in the session, so it is safe behind any pooler. Behind one,
 * it briefly opens a second connection, unless one that has passed the check is still open. `timeoutMs` limits each step.
 */
export async function inspectConnection(
  client: pg.ClientBase & { readonly processID?: number },
  url: string,
  timeoutMs: number,
): Promise<ConnectionFacts> {
  const facts = await readFacts(client, timeoutMs);
  if (facts.pid === client.processID) return { ...facts, pooling: "none" };
  const check = poolerChecks.get(url) ?? {
    isShared: sharesBackends(client, facts.pid, url, timeoutMs),
    clients: new Set(),
  };
  poolerChecks.set(url, check);
  const forget = (): unknown => poolerChecks.get(url) === check && poolerChecks.delete(url);
  check.clients.add(client);
  client.once("end", () => {
    check.clients.delete(client);
    if (check.clients.size === 0) forget();
  });
  let isShared = true;
  try {
    isShared = await check.isShared;
  } finally {
    if (isShared) forget();
  }
  return { ...facts, pooling: isShared ? "transaction" : "session" };
}

/** A statement that fails in the client after `timeoutMs`, whatever the connection's own limit. */
export function withTimeout(text: string, timeoutMs: number): pg.QueryConfig {
  // pg's type declarations omit the option.
  return { text, query_timeout: timeoutMs } as pg.QueryConfig;
}

/** Returns the first row of a query on any connection, even one whose session has not been set up. */
export async function queryRow<Row extends pg.QueryResultRow>(
  client: Pick<pg.ClientBase, "query">,
  text: string,
  timeoutMs: number,
): Promise<Row> {
  // A standby rejects every query while the default isolation level is serializable.
  const statements = `set transaction isolation level read committed; ${text}`;
  const results: unknown = await client.query(withTimeout(statements, timeoutMs));
  return (results as pg.QueryResult<Row>[])[1]!.rows[0]!;
}

/** Runs `work` on a connection of its own, whose `application_name` is `name`. `timeoutMs` limits connecting. */
export async function withOwnConnection<T>(
  url: string,
  name: string,
  timeoutMs: number,
  work: (client: pg.ClientBase) => Promise<T>,
): Promise<T> {
  const client = new Client({
    connectionString: url,
    application_name: name,
    connectionTimeoutMillis: timeoutMs,
  });
  client.on("error", () => {}); // the running statement reports the error
  try {
    await client.connect();
    return await work(client);
  } finally {
    // Not awaited: a server that has stopped responding would never confirm it.
    client.end().catch(() => undefined);
  }
}

function readFacts(client: pg.ClientBase, timeoutMs: number): Promise<Facts> {
  return queryRow(client, READ_FACTS, timeoutMs);
}

/**
 * A pooler does not tell its clients its mode. In session mode, two clients always keep two different backends. In the
 * other modes, the second client gets the backend that the first has just used, or a client's backend changes. Each
 * asks twice in a row, because strict alternation would look like session mode with two backends used round-robin.
 */
function sharesBackends(
  first: pg.ClientBase,
  firstPid: number,
  url: string,
  timeoutMs: number,
): Promise<boolean> {
  return withOwnConnection(url, "weir pooler check", timeoutMs, async (second) => {
    const { pid: secondPid } = await readFacts(second, timeoutMs);
    if (secondPid === firstPid) return true;
    for (const client of [second, first, first, second, second, first, first]) {
      const { pid } = await readFacts(client, timeoutMs);
      if (pid !== (client === first ? firstPid : secondPid)) return true;
    }
    return false;
  }).catch((error: unknown) => {
    throw new Error(
      `Cannot check the connection pooler's mode, which needs one spare connection in its pool: ${(error as Error).message}`,
      { cause: error },
    );
  });
}

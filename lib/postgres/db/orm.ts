import type pg from "pg";

import {
  DrizzleQueryError,
  type NodePgClient,
  NodePgDatabase,
  NodePgSession,
  PgDialect,
  type PgPreparedQuery,
  type PreparedQueryConfig,
} from "./drizzle.ts";
import { type Database } from "./pool.ts";
import { read } from "./read.ts";

/** Anything that runs a statement: a `Tx`, or a pool for a single statement that commits by itself. */
export interface Queryable {
  query(statement: pg.QueryConfig): Promise<{ readonly rows: readonly unknown[] }>;
}

/** Drizzle's query builders. Its transactions are left out because only `transaction()` detects an unknown commit. */
export type Orm = Pick<
  InstanceType<typeof NodePgDatabase<NoRelations>>,
  "select" | "selectDistinct" | "selectDistinctOn" | "insert" | "update" | "delete" | "with" | "$with"
>;

/** Builds queries that run on a transaction or a pool. A failed query rejects with pg's own error. */
export function orm(target: Queryable): Orm {
  const client = {
    query: (statement: pg.QueryConfig, values: unknown[]) => target.query({ ...statement, values }),
  };
  // The session calls only `query` on its client, unless it starts a transaction.
  return new NodePgDatabase(DIALECT, new Session(client as NodePgClient, DIALECT, undefined), undefined);
}

/** Builds selects that run through {@link read}, so they can be aborted and time out with a `QueryTimeoutError`. */
export function ormRead(db: Database, signal?: AbortSignal): Omit<Orm, "insert" | "update" | "delete"> {
  return orm({ query: async (statement) => ({ rows: await read(db, statement, signal) }) });
}

type Values = Record<string, unknown>;

/**
 * Returns a function that runs a query with values for its placeholders, as a prepared statement. Building and planning a
 * small query costs more than running it.
 */
export function prepared<Result>(
  name: string,
  build: (db: Orm) => { prepare(name: string): { execute(values: Values): Promise<Result> } },
): (target: Queryable, values: Values) => Promise<Result> {
  // Drizzle binds a query to one client, so each concurrent call borrows a copy and points it at its own target.
  function createCopy(): (target: Queryable, values: Values) => Promise<Result> {
    let current: Queryable;
    const query = build(orm({ query: (statement) => current.query(statement) })).prepare(name);
    return (target, values) => {
      current = target;
      return query.execute(values);
    };
  }
  const idle: ReturnType<typeof createCopy>[] = [];
  return (target, values) => {
    const run = idle.pop() ?? createCopy();
    return run(target, values).finally(() => idle.push(run));
  };
}

const DIALECT = new PgDialect();

type NoRelations = Record<string, never>;

/** Unwraps Drizzle's query errors, which hide the SQLSTATE and put every bound parameter in their message. */
class Session extends NodePgSession<NoRelations, NoRelations> {
  override prepareQuery<T extends PreparedQueryConfig>(
    ...args: Parameters<InstanceType<typeof NodePgSession<NoRelations, NoRelations>>["prepareQuery"]>
  ): PgPreparedQuery<T> {
    const query = super.prepareQuery<T>(...args);
    const execute = query.execute.bind(query);
    query.execute = (placeholders) =>
      execute(placeholders).catch((error: unknown) => {
        throw error instanceof DrizzleQueryError ? error.cause : error;
      });
    return query;
  }
}

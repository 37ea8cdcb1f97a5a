import type pg from "pg";

import { type Database } from "#postgres/db/pool.ts";

/** A database that records its statements. */
export interface RecordedDatabase extends Database {
  /** The statements so far, in order, except the background statistics queries. */
  readonly statements: readonly pg.QueryConfig[];
}

/** Whether this is one of the planner's statistics queries, which only the first search waits for. */
export function isStatisticsQuery({ name }: pg.QueryConfig): boolean {
  return name?.startsWith("statistics.") === true;
}

/** Wraps a database to record its read-only statements (`lib/postgres/db/read.ts` takes a connection for each). */
export function recordStatements(db: Database): RecordedDatabase {
  const statements: pg.QueryConfig[] = [];
  const connect = async (): Promise<pg.PoolClient> => {
    const client = await db.pool.connect();
    return new Proxy(client, {
      get(target, name) {
        const value: unknown = Reflect.get(target, name, target);
        if (typeof value !== "function") return value;
        return (...args: unknown[]): unknown => {
          const statement = args[0] as pg.QueryConfig;
          if (name === "query" && !isStatisticsQuery(statement)) statements.push(statement);
          return Reflect.apply(value, target, args);
        };
      },
    });
  };
  const pool = new Proxy(db.pool, {
    get: (target, name) => (name === "connect" ? connect : Reflect.get(target, name, target)),
  });
  return { ...db, pool, statements };
}

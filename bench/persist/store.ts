import pg from "pg";

import { migrate } from "#event-store/setup.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";

import { createServiceFolder, startLocalPostgres } from "../../test/support/local-services.ts";
import { silentLogger } from "../../test/support/logger.ts";

/** A dedicated PostgreSQL with default settings, including fsync. */
export interface Server extends AsyncDisposable {
  /** Creates and migrates a database, with table partitions around `now`. */
  createStore(name: string, now: Date): Promise<Store>;
}

/** A database under test. */
export interface Store {
  readonly url: string;
  /** Opens a new pool. */
  open(connections: number): Database;
  /** Runs one statement on its own connection. */
  query<R extends pg.QueryResultRow>(text: string): Promise<readonly R[]>;
}

/** Starts PostgreSQL in a temporary folder, which is removed when it stops. */
export async function startServer(): Promise<Server> {
  const { folder, remove } = createServiceFolder("weir-bench-");
  const { urlOf, stop } = await startLocalPostgres(folder);
  async function query<R extends pg.QueryResultRow>(database: string, text: string): Promise<readonly R[]> {
    const client = new pg.Client({ connectionString: urlOf(database) });
    await client.connect();
    try {
      return (await client.query<R>(text)).rows;
    } finally {
      await client.end();
    }
  }
  return {
    async createStore(name, now) {
      await query("postgres", `create database ${name}`);
      const url = urlOf(name);
      await migrate({ url, logger: silentLogger, now });
      return {
        url,
        open: (poolSize) =>
          createDatabase({
            url,
            poolSize,
            applicationName: "weir bench",
            statementTimeoutMs: 600_000,
            connectTimeoutMs: 600_000,
            logger: silentLogger,
          }),
        query: (text) => query(name, text),
      };
    },
    async [Symbol.asyncDispose]() {
      await stop();
      remove();
    },
  };
}

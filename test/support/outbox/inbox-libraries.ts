import { createRequire } from "node:module";
import { join } from "node:path";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { PgTable } from "drizzle-orm/pg-core";
import type { Kysely } from "kysely";
import type pg from "pg";
import type postgres from "postgres";
import type { DataSource, EntityManager } from "typeorm";

import { createInbox, type Inbox } from "../../../sdk/outbox.ts";
import { within } from "../../../sdk/waits.ts";
import { generatePrismaClient } from "./prisma-client.ts";

/** A row of the table `work`. */
export type Row = { source: string; id: string };

/** A database library, connected as the inbox's guide says. */
export interface InboxLibrary<Tx = object> {
  /** The application's main client. */
  readonly client: object;
  /** Its pg pool, unless the library has created that and hides it. */
  readonly pool?: pg.Pool | undefined;
  createInbox(name: string): Inbox<Tx>;
  /** Runs SQL in a transaction, or with the main client. */
  query(tx: Tx, text: string): PromiseLike<unknown>;
  /** Takes a builder or a model from `tx` now, and returns a function that inserts a row with it. */
  prepareInsert(tx: Tx): (row: Row) => PromiseLike<unknown>;
  /** Returns a query that awaiting does not run, if the library has such queries. */
  buildInsert?(tx: Tx, row: Row): unknown;
  close(): Promise<unknown>;
}

/** The combinations that docs/reference/inbox.md lists. */
export const LIBRARY_NAMES = [
  "pg",
  "Drizzle on pg",
  "Drizzle on postgres.js",
  "Kysely on pg",
  "Prisma",
  "TypeORM",
  "a function of Drizzle",
  "a function of postgres.js",
] as const;
export type LibraryName = (typeof LIBRARY_NAMES)[number];

/** What the tests use of a Prisma client. */
export interface PrismaTx {
  readonly work: Record<"create" | "createMany", (args: { data: Row }) => Promise<unknown>>;
  $executeRaw(text: TemplateStringsArray): Promise<unknown>;
  $executeRawUnsafe(text: string): Promise<unknown>;
}

const INSERT = "insert into work (source, id) values ($1, $2)";
const library = <Tx extends object>(made: InboxLibrary<Tx>): InboxLibrary => made;

/** Options for {@link connectLibrary}. */
export interface LibraryOptions {
  /** The size of the pool. Default 10. */
  readonly max?: number | undefined;
  /** Where the library is installed. Default: with the tests. */
  readonly folder?: string | undefined;
  /** Whether the inbox gets the option `pool` where the guide advises it. Default false. */
  readonly namesPool?: boolean | undefined;
}

/** Connects a library. */
export async function connectLibrary(
  kind: LibraryName,
  url: string,
  { max = 10, folder = import.meta.dirname, namesPool = false }: LibraryOptions = {},
): Promise<InboxLibrary> {
  const require = createRequire(join(folder, "index.js"));
  const pgOptions = { connectionString: url, max, connectionTimeoutMillis: 10_000 };
  // It has no listener for errors, which the inbox must not need if it can reach the pool.
  const createPool = (): pg.Pool => new (require("pg").Pool)(pgOptions);
  const namedPool =
    namesPool && /^(Kysely on pg|Prisma|a function of Drizzle)$/.test(kind) ? createPool() : undefined;
  const createHiddenPool = (): pg.Pool =>
    namedPool ??
    createPool()
      .on("error", () => {})
      .on("connect", (client) => client.on("error", () => {}));
  function createSql(): postgres.Sql {
    const loaded = require("postgres");
    return (loaded.default ?? loaded)(url, { max, connect_timeout: 10, onnotice() {} });
  }

  // postgres.js 3 waits for ever for a query whose connection has closed, so the guide advises a timeout.
  const end = (pool: pg.Pool | postgres.Sql): Promise<void> =>
    "idleCount" in pool ? pool.end() : pool.end({ timeout: 5 });

  function drizzle(driver: string, pool: pg.Pool | postgres.Sql): InboxLibrary {
    const db: NodePgDatabase = require(`drizzle-orm/${driver}`).drizzle(pool);
    const { pgTable, text: column } = require("drizzle-orm/pg-core");
    const work: PgTable = pgTable("work", { source: column(), id: column() });
    const transact = (run: (tx: NodePgDatabase) => Promise<void>): Promise<void> => db.transaction(run);
    return library<NodePgDatabase>({
      client: db,
      pool: "idleCount" in pool ? pool : undefined,
      createInbox: (name) =>
        // Functions that name their pool share its connection limit, although each is a new object.
        kind === "a function of Drizzle"
          ? createInbox(namedPool ? transact.bind(db) : transact, { name, pool: namedPool })
          : createInbox(db, { name }),
      query: (tx, text) => tx.execute(text),
      prepareInsert(tx) {
        const builder = tx.insert(work);
        return (row) => builder.values(row);
      },
      buildInsert: (tx, row) => tx.insert(work).values(row).prepare(""),
      close: () => end(pool),
    });
  }

  function kysely(dialect: unknown): InboxLibrary {
    const db: Kysely<{ work: Row }> = new (require("kysely").Kysely)({ dialect });
    return library<typeof db>({
      client: db,
      pool: namedPool,
      // A copy of the client must share its connection limit.
      createInbox: (name) => createInbox(db.withSchema("public"), { name, pool: namedPool }),
      query: (tx, text) => require("kysely").sql.raw(text).execute(tx),
      prepareInsert(tx) {
        const builder = tx.insertInto("work");
        return (row) => builder.values(row).execute();
      },
      buildInsert: (tx, row) => tx.insertInto("work").values(row),
      close: () => db.destroy(),
    });
  }

  switch (kind) {
    case "pg": {
      const pool = createPool();
      return library<pg.PoolClient>({
        client: pool,
        pool,
        createInbox: (name) => createInbox(pool, { name }),
        query: (tx, text) => tx.query(text),
        prepareInsert(tx) {
          const query = tx.query.bind(tx);
          return ({ source, id }) => query(INSERT, [source, id]);
        },
        close: () => pool.end(),
      });
    }
    case "Drizzle on pg":
      return drizzle("node-postgres", createPool());
    case "Drizzle on postgres.js":
      return drizzle("postgres-js", createSql());
    case "a function of Drizzle":
      return drizzle("node-postgres", createHiddenPool());
    case "Kysely on pg":
      return kysely(new (require("kysely").PostgresDialect)({ pool: createHiddenPool() }));
    case "TypeORM": {
      const typeOrm = require("typeorm");
      const columns = { source: { type: "text", primary: true }, id: { type: "text", primary: true } };
      const entities = [new typeOrm.EntitySchema({ name: "work", columns })];
      const options = {
        type: "postgres",
        driver: require("pg"),
        url,
        poolSize: max,
        connectTimeoutMS: 10_000,
        entities,
      };
      const db: DataSource = await new typeOrm.DataSource(options).initialize();
      const pool: pg.Pool = Reflect.get(db.driver, "master");
      // TypeORM has connected already, and a scenario may yet change the role's settings.
      (await pool.connect()).release(true);
      return library<EntityManager>({
        client: db,
        pool,
        createInbox: (name) => createInbox(db, { name }),
        query: (tx, text) => tx.query(text),
        prepareInsert(tx) {
          const repository = tx.getRepository<Row>("work");
          return (row) => repository.insert(row);
        },
        buildInsert: (tx, row) => tx.createQueryBuilder().insert().into("work").values(row),
        close: () => db.destroy(),
      });
    }
    case "Prisma": {
      const adapter = new (require("@prisma/adapter-pg").PrismaPg)(namedPool ?? pgOptions, {
        disposeExternalPool: true,
      });
      const prisma = new (generatePrismaClient(require))({ adapter });
      return library<PrismaTx>({
        client: prisma,
        pool: namedPool,
        createInbox: (name) =>
          createInbox(prisma.$extends({}) as typeof prisma, { name, pool: namedPool }) as Inbox<PrismaTx>,
        query: (tx, text) => tx.$executeRawUnsafe(text),
        prepareInsert:
          ({ work }) =>
          (data) =>
            work.createMany({ data }),
        // Prisma 6 never releases a connection whose ROLLBACK has failed, and then waits for it here.
        close: () =>
          prisma._clientVersion.startsWith("6.") ? within(2_000, prisma.$disconnect()) : prisma.$disconnect(),
      });
    }
    case "a function of postgres.js": {
      const sql = createSql();
      const transact = (run: (tx: postgres.TransactionSql) => Promise<void>): Promise<unknown> =>
        sql.begin(run);
      return library<postgres.TransactionSql>({
        client: sql,
        createInbox: (name) => createInbox(transact, { name }),
        query: (tx, text) => tx.unsafe(text),
        prepareInsert(tx) {
          // The query reads its values only when it is awaited.
          const values = ["", ""];
          const query = tx.unsafe(INSERT, values);
          return ({ source, id }) => (values.splice(0, 2, source, id), query);
        },
        close: () => end(sql),
      });
    }
  }
}

import { PrismaPg } from "@prisma/adapter-pg";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { DataSource, EntitySchema } from "typeorm";

import { type Transaction } from "../../sdk/outbox.ts";
import { begin } from "../support/outbox/application.ts";
import { generatePrismaClient } from "../support/outbox/prisma-client.ts";

/** A database library, connected as its manual shows. */
export interface Library {
  transaction(work: (tx: Transaction) => Promise<unknown>): Promise<unknown>;
  /** Its objects that run a statement outside a transaction. */
  readonly pools: readonly unknown[];
  close(): Promise<void>;
}

/** Connects each library that the outbox supports. */
export const LIBRARIES: Readonly<Record<string, (url: string) => Library | Promise<Library>>> = {
  pg(url) {
    const pool = new pg.Pool({ connectionString: url });
    async function transaction(work: (tx: Transaction) => Promise<unknown>): Promise<unknown> {
      using tx = await begin(pool);
      const result = await work(tx);
      await tx.query("commit");
      return result;
    }
    return { transaction, pools: [pool], close: () => pool.end() };
  },
  Drizzle(url) {
    const db = drizzle(url);
    return { transaction: (work) => db.transaction(work), pools: [db], close: () => db.$client.end() };
  },
  "Drizzle on postgres.js"(url) {
    const db = drizzleOnPostgresJs(url);
    return { transaction: (work) => db.transaction(work), pools: [db], close: () => db.$client.end() };
  },
  Prisma(url) {
    const prisma = new (generatePrismaClient())({ adapter: new PrismaPg({ connectionString: url }) });
    return {
      transaction: (work) => prisma.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
      pools: [prisma, prisma.$extends({})],
      close: () => prisma.$disconnect(),
    };
  },
  Kysely(url) {
    const db = new Kysely({ dialect: new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }) });
    return { transaction: (work) => db.transaction().execute(work), pools: [db], close: () => db.destroy() };
  },
  Knex(url) {
    const db = knex({ client: "pg", connection: url });
    return { transaction: (work) => db.transaction(work), pools: [db], close: () => db.destroy() };
  },
  TypeORM: (url) => connectTypeOrm(url, (manager) => manager),
  "a TypeORM query runner": (url) => connectTypeOrm(url, (manager) => manager.queryRunner!),
  "postgres.js"(url) {
    const sql = postgres(url);
    return { transaction: (work) => sql.begin(work), pools: [sql], close: () => sql.end() };
  },
};

async function connectTypeOrm(
  url: string,
  choose: (manager: DataSource["manager"]) => Transaction,
): Promise<Library> {
  const order = new EntitySchema({ name: "order", columns: { id: { type: "int", primary: true } } });
  const db = await new DataSource({ type: "postgres", url, entities: [order] }).initialize();
  return {
    transaction: (work) => db.transaction((manager) => work(choose(manager))),
    pools: [db, db.manager, db.getRepository(order), db.createQueryRunner()],
    close: () => db.destroy(),
  };
}

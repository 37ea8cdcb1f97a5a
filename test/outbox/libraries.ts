import { createRequire } from "node:module";
import { PrismaPg } from "@prisma/adapter-pg";
import { getPrismaClient } from "@prisma/client/runtime/client";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { DataSource, EntitySchema } from "typeorm";

import { type Transaction } from "../../sdk/outbox.ts";
import { begin } from "./application.ts";

/** Node.js has it, but only the types for browsers declare it. */
declare const WebAssembly: { Module: new (bytes: Uint8Array) => object };

/** A database library, connected as its manual shows. */
export interface Library {
  transaction(work: (tx: Transaction) => Promise<unknown>): Promise<unknown>;
  /** Its objects that run a statement outside a transaction. */
  readonly pools: readonly unknown[];
  close(): Promise<void>;
}

/** Connects each library that `recordEvent` supports. */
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

/** Returns the class that `prisma generate` writes for a schema without models. That command downloads a program. */
export function generatePrismaClient(): ReturnType<typeof getPrismaClient> {
  const require = createRequire(import.meta.url);
  const compiler = "@prisma/client/runtime/query_compiler_fast_bg.postgresql";
  return getPrismaClient({
    clientVersion: require("@prisma/client/package.json").version,
    engineVersion: "",
    previewFeatures: [],
    activeProvider: "postgresql",
    inlineSchema: 'datasource db {\n  provider = "postgresql"\n}\n',
    runtimeDataModel: { models: {}, enums: {}, types: {} },
    parameterizationSchema: { strings: [], graph: "AAAA" },
    compilerWasm: {
      importName: "./query_compiler_fast_bg.js",
      getRuntime: async () => require(`${compiler}.js`),
      getQueryCompilerWasmModule: async () =>
        new WebAssembly.Module(Buffer.from(require(`${compiler}.wasm-base64.js`).wasm, "base64")),
    },
  });
}

import { randomBytes } from "node:crypto";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { inject } from "vitest";

import { migrate } from "#postgres/schema/migrate.ts";

import { silentLogger } from "./logger.ts";

/** A database of its own for a suite. */
export interface TestDatabase extends AsyncDisposable {
  readonly url: string;
}

/** An empty database with a name of its own, dropped when it is disposed of; on the run's PostgreSQL, or that of a superuser's URL. */
export function createEmptyDatabase(admin: string = inject("databaseUrl")): Promise<TestDatabase> {
  return createFrom("template1", admin);
}

async function createFrom(template: string, admin: string): Promise<TestDatabase> {
  const name = `weir_test_${randomBytes(8).toString("hex")}`;
  await runOnce(admin, `create database ${name} template ${template}`);
  const url = new URL(admin);
  url.pathname = `/${name}`;
  return {
    url: url.href,
    // Forced: a suite that failed may have left connections behind.
    [Symbol.asyncDispose]: () => runOnce(admin, `drop database ${name} with (force)`),
  };
}

/** As {@link createEmptyDatabase}, migrated, with the partitions of the present. */
export function createTestDatabase(admin?: string): Promise<TestDatabase> {
  // The run's PostgreSQL has one to copy, in a quarter of the time that the migrations take.
  return admin === undefined
    ? createFrom(inject("migratedDatabase"), inject("databaseUrl"))
    : createMigrated((url) => migrate({ url, logger: silentLogger }), admin);
}

/** As {@link createTestDatabase}, with the migrations alone whose names come before this one. */
export function createDatabaseBefore(migration: string): Promise<TestDatabase> {
  return createMigrated(async (url) => {
    const folder = mkdtempSync(join(tmpdir(), "weir-migrations-"));
    try {
      for (const name of readdirSync(MIGRATIONS))
        if (name < migration) cpSync(join(MIGRATIONS, name), join(folder, name));
      await migrate({ url, folder, logger: silentLogger });
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
}

const MIGRATIONS = join(import.meta.dirname, "../../migrations");

async function createMigrated(
  prepare: (url: string) => Promise<unknown>,
  admin?: string,
): Promise<TestDatabase> {
  const database = await createEmptyDatabase(admin);
  try {
    await prepare(database.url);
    return database;
  } catch (error) {
    await database[Symbol.asyncDispose]();
    throw error;
  }
}

async function runOnce(url: string, statement: string): Promise<void> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    await client.query(statement);
  } finally {
    await client.end();
  }
}

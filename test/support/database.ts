import { randomBytes } from "node:crypto";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { inject } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { silentLogger } from "./logger.ts";

/** A database that belongs to one suite. */
export interface TestDatabase extends AsyncDisposable {
  readonly url: string;
}

/**
 * Creates an empty database with a unique name, which is dropped on disposal. `admin` is a superuser URL and defaults
 * to the test run's PostgreSQL.
 */
export function createEmptyDatabase(admin: string = inject("databaseUrl")): Promise<TestDatabase> {
  return create(admin);
}

async function create(admin: string, options = ""): Promise<TestDatabase> {
  const name = `weir_test_${randomBytes(8).toString("hex")}`;
  await runOnce(admin, `create database ${name} ${options}`);
  const url = new URL(admin);
  url.pathname = `/${name}`;
  return {
    url: url.href,
    // Forced, because a failed suite may have left connections open.
    [Symbol.asyncDispose]: () => runOnce(admin, `drop database ${name} with (force)`),
  };
}

/** Like {@link createEmptyDatabase}, but copies a database that nothing is connected to. That is much faster than migrating. */
export function copyDatabase(admin: string, template: string): Promise<TestDatabase> {
  return create(admin, `template ${template} strategy file_copy`);
}

/** Like {@link createEmptyDatabase}, but migrated, with table partitions for the current time. */
export function createTestDatabase(admin?: string): Promise<TestDatabase> {
  return admin === undefined
    ? copyDatabase(inject("databaseUrl"), inject("migratedDatabase"))
    : createMigrated((url) => migrate({ url, logger: silentLogger }), admin);
}

/** Like {@link createTestDatabase}, but applies only the migrations whose names sort before this one. */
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

/** Runs SQL on a connection of its own. */
export async function runOnce(url: string, statement: string): Promise<void> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    await client.query(statement);
  } finally {
    await client.end();
  }
}

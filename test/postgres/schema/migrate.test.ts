import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { afterAll, afterEach, beforeAll, beforeEach, expect, inject, test, vi } from "vitest";

import { migrate, type MigrateOptions } from "#event-store/setup.ts";
import { FEATURE_LEVEL, MINIMUM } from "#postgres/db/version-gate.ts";
import { MigrationError, pendingMigrations } from "#postgres/schema/migrate.ts";

import { createEmptyDatabase, createTestDatabase, type TestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase, withoutProbeTimeout } from "../../support/postgres/fixture.ts";
import { startLossyLink } from "../../support/postgres/lossy-link.ts";

let database: TestDatabase;
let client: pg.Client;
let folder: string;

beforeAll(async () => {
  database = await createEmptyDatabase();
});
afterAll(() => database[Symbol.asyncDispose]());

beforeEach(async () => {
  client = new pg.Client({ connectionString: database.url });
  await client.connect();
  folder = mkdtempSync(join(tmpdir(), "weir-migrations-"));
  // The minimum schema that creating the monthly partitions needs.
  writeFile(
    "0001_events.sql",
    "create schema events; create table events.event (occurred_at timestamptz not null, at int, source text, terms int[]) partition by range (occurred_at); create table events.event_default partition of events.event default;",
  );
});
afterEach(async () => {
  // Emptying the database is much cheaper than creating one for each test.
  const { rows } = await client.query<{ name: string }>(
    "select nspname as name from pg_namespace where nspname !~ '^(pg_|information_schema)'",
  );
  await client.query(`drop schema ${rows.map(({ name }) => name).join(", ")} cascade;
    create schema public; select pg_advisory_unlock_all()`);
  await client.end();
  rmSync(folder, { recursive: true });
});

const writeFile = (name: string, text: string): void => writeFileSync(join(folder, name), text);
const run = (options: Partial<MigrateOptions> = {}): Promise<readonly string[]> =>
  migrate({ url: database.url, folder, logger: silentLogger, ...options });
const tableExists = async (name: string): Promise<boolean> =>
  (await client.query<{ there: boolean }>("select to_regclass($1) is not null as there", [name])).rows[0]!
    .there;
const failureOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "none",
    (error: unknown) => error,
  );

test("files run once each, in order, and then the current partitions are created", async () => {
  writeFile("0003_c.sql", "insert into b values (1)");
  writeFile("0002_b.sql", "create table b (n int)");
  writeFile("notes.txt", "not SQL");
  const now = new Date("2026-11-30T00:00:00Z");
  expect(await run({ now })).toEqual(["0001_events.sql", "0002_b.sql", "0003_c.sql"]);
  expect(await run({ now })).toEqual([]);
  expect((await client.query("select from b")).rowCount).toBe(1);
  expect(await tableExists("events.event_2026_07")).toBe(true);
  expect(await tableExists("events.event_2027_02")).toBe(true);
  writeFile("0004_d.sql", "insert into b values (2)");
  expect(await run({ now })).toEqual(["0004_d.sql"]);
});

test("concurrent processes apply each file once", async () => {
  writeFile("0002_b.sql", "create table b (n int)");
  writeFile("0003_c.sql", "insert into b select 1 from pg_sleep(0.2)");
  const applied = await Promise.all([run(), run(), run()]);
  expect(applied.flat()).toEqual(["0001_events.sql", "0002_b.sql", "0003_c.sql"]);
  expect((await client.query("select from b")).rowCount).toBe(1);
});

test("a file that was edited after being applied is rejected, and nothing more is applied", async () => {
  writeFile("0002_b.sql", "create table b (n int)");
  await run();
  writeFile("0002_b.sql", "create table b (n bigint)");
  writeFile("0003_c.sql", "create table c ()");
  const failure = await failureOf(run());
  expect(failure).toBeInstanceOf(MigrationError);
  expect(failure).toMatchObject({
    message:
      "Migrations were edited after being applied: 0002_b.sql. Restore them and write a new migration instead.",
  });
  expect(await tableExists("c")).toBe(false);
  writeFile("0002_b.sql", "create table b (n int)\r\n".trimEnd());
  expect(await run()).toEqual(["0003_c.sql"]);
});

test("different line endings do not count as an edit", async () => {
  writeFile("0002_b.sql", "create table b (\n  n int\n)");
  await run();
  writeFile("0002_b.sql", "create table b (\r\n  n int\r\n)");
  expect(await run()).toEqual([]);
});

test("a database that is ahead of the code is rejected", async () => {
  writeFile("0002_b.sql", "create table b (n int)");
  await run();
  rmSync(join(folder, "0002_b.sql"));
  await expect(run()).rejects.toThrow(
    "The database is ahead of this code: it has 0002_b.sql. Run the newer version of Weir.",
  );
});

test("on request, a newer schema is accepted while its minimum version allows this code", async () => {
  writeFile(
    "0002_b.sql",
    `create table migration.minimum_version as select '7.0.0' as version, ${FEATURE_LEVEL} as feature_level`,
  );
  await run();
  rmSync(join(folder, "0002_b.sql"));
  // The newer version is still migrating.
  await client.query("select pg_advisory_lock(hashtext('weir.migrate'))");
  const options = { allowsNewer: true, lockWaitMs: 0 };
  expect(await run(options)).toEqual([]);

  writeFile("0002_other.sql", "create table other ()");
  await expect(run(options)).rejects.toThrow("ahead of this code");
  rmSync(join(folder, "0002_other.sql"));

  await client.query("update migration.minimum_version set feature_level = feature_level + 1");
  await expect(run(options)).rejects.toThrow("too old for the database, which needs 7.0.0 or newer");
});

test("schemas with Weir's names are refused before anything changes", async () => {
  await client.query("create schema admin; create schema event_log; create schema shop");
  const schemas = async () => (await client.query("select nspname from pg_namespace order by 1")).rows;
  const before = await schemas();
  await expect(migrate({ url: database.url, logger: silentLogger })).rejects.toThrow(
    "The database already has schemas named admin, event_log. Nothing was changed. Give Weir a database of its own.",
  );
  expect(await schemas()).toEqual(before);
});

test("nothing is applied while a process below the minimum version is connected", async () => {
  const showLevel = (level: number) =>
    client.query(`select pg_advisory_unlock_all(); set application_name = 'weir server';
      select pg_advisory_lock_shared(hashtext('weir.feature_level'), ${level})`);
  await showLevel(MINIMUM.level - 1);
  await expect(run()).rejects.toThrow(/^A version of Weir before .* a server at 127.0.0.1 .* Stop it/);
  expect(await tableExists("migration.applied")).toBe(false);
  await showLevel(MINIMUM.level);
  expect(await run()).toEqual(["0001_events.sql"]);
  // With nothing to apply, a forgotten process must not keep a current one from starting.
  await showLevel(MINIMUM.level - 1);
  expect(await run()).toEqual([]);
});

test("a failed file is rolled back, and the error names the file and the cause", async () => {
  writeFile("0002_b.sql", "create table b (n int); insert into b values (1 / 0);");
  writeFile("0003_c.sql", "create table c ()");
  const failure = await failureOf(run());
  expect(failure).toBeInstanceOf(MigrationError);
  expect(failure).toMatchObject({
    message: "Migration 0002_b.sql failed: division by zero",
    cause: { code: "22012" },
  });
  expect([await tableExists("b"), await tableExists("c")]).toEqual([false, false]);
  writeFile("0002_b.sql", "create table b (n int)");
  expect(await run()).toEqual(["0002_b.sql", "0003_c.sql"]);
});

test("a file is applied and recorded in one transaction", async () => {
  writeFile(
    "0002_b.sql",
    "create table b (); insert into migration.applied (name, sha256) values ('0002_b.sql', 'in the way')",
  );
  await expect(run()).rejects.toMatchObject({ cause: { code: "23505" } });
  expect(await tableExists("b")).toBe(false);
});

test("a file marked 'no transaction' runs outside one while another process waits", async () => {
  writeFile("0002_b.sql", "create table b (n int)");
  writeFile("0003_c.sql", "-- no transaction\ncreate index concurrently b_n_idx on b (n)");
  const applied = await Promise.all([run(), run()]);
  expect(applied.flat()).toEqual(["0001_events.sql", "0002_b.sql", "0003_c.sql"]);
  const { rows } = await client.query(
    "select indisvalid from pg_index where indexrelid = 'b_n_idx'::regclass",
  );
  expect(rows).toEqual([{ indisvalid: true }]);
});

test("an index whose concurrent build failed is built again", async () => {
  writeFile("0002_b.sql", "create table b (n int); insert into b values (1), (1)");
  writeFile(
    "0003_c.sql",
    "-- no transaction\ncreate unique index concurrently if not exists b_n_idx on b (n)",
  );
  expect(await failureOf(run())).toMatchObject({ cause: { code: "23505" } });
  await client.query("delete from b");
  expect(await run()).toEqual(["0003_c.sql"]);
  const { rows } = await client.query(
    "select indisvalid from pg_index where indexrelid = 'b_n_idx'::regclass",
  );
  expect(rows).toEqual([{ indisvalid: true }]);
});

test("waiting for another process times out", async () => {
  await client.query("select pg_advisory_lock(hashtext('weir.migrate'))");
  await expect(run({ lockWaitMs: 300 })).rejects.toThrow(/^Another process has been migrating .* for 300 ms/);
  await client.query("select pg_advisory_unlock(hashtext('weir.migrate'))");
  expect(await run({ lockWaitMs: 300 })).toEqual(["0001_events.sql"]);
});

test("a terminated migration leaves no lock and no partial changes", async () => {
  writeFile("0002_b.sql", "create table b (n int); select pg_sleep(60);");
  const running = failureOf(run());
  const terminate = async (): Promise<void> => {
    const { rowCount } = await client.query(
      "select pg_terminate_backend(pid) from pg_stat_activity where datname = current_database() and query like '%pg_sleep(60)%' and pid <> pg_backend_pid()",
    );
    expect(rowCount).toBe(1);
  };
  await vi.waitFor(terminate, { timeout: 30_000 });
  expect(await running).toMatchObject({ cause: { code: "57P01" } });
  writeFile("0002_b.sql", "create table b (n int)");
  expect(await run()).toEqual(["0002_b.sql"]);
});

test("a database that is not UTF-8 is rejected", async () => {
  const name = `weir_test_ascii_${process.pid}`;
  const admin = new pg.Client({ connectionString: inject("databaseUrl") });
  await admin.connect();
  await admin.query(
    `create database ${name} encoding 'SQL_ASCII' locale 'C' locale_provider libc template template0`,
  );
  const url = new URL(database.url);
  url.pathname = `/${name}`;
  await expect(run({ url: url.href })).rejects.toThrow(/encoding is SQL_ASCII.*'UTF8'/);
  await admin.query(`drop database ${name}`);
  await admin.end();
});

test("pending migrations are reported for an empty database, and none for a migrated one", async () => {
  await using db = openDatabase(database.url);
  const all = readdirSync(new URL("../../../migrations/", import.meta.url));
  expect(await pendingMigrations(withoutProbeTimeout(db))).toEqual(
    all.filter((name) => name.endsWith(".sql")).toSorted(),
  );
  await using migrated = await createTestDatabase();
  await using other = openDatabase(migrated.url);
  expect(await pendingMigrations(withoutProbeTimeout(other))).toEqual([]);
});

test("Weir's migration files have unique numbers", () => {
  const names = readdirSync(join(import.meta.dirname, "../../../migrations")).filter(
    (name) => name !== "README.md",
  );
  const numbers = names.map((name) => /^(\d{4})_\w+\.sql$/.exec(name)?.[1]);
  expect(new Set(numbers).size).toBe(names.length);
  expect(numbers).not.toContain(undefined);
});

test(
  "waits for a slow file, but fails if the connection is silently dropped during a file",
  { tags: "slow" },
  async () => {
    using link = await startLossyLink(database.url);
    await run();
    writeFile("0002_slow.sql", "select pg_sleep(2.5)");
    writeFile("0003_dropped.sql", "select 'dropped'");
    void link.cutAfter("'dropped'", 1);
    await expect(run({ url: link.url, watchIntervalMs: 500 })).rejects.toThrow(
      "Migration 0003_dropped.sql failed",
    );
  },
);

import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { createEmptyDatabase, createTestDatabase } from "../../support/database.ts";
import { startDurablePostgres } from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { createProxy } from "../../support/postgres/fixture.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import {
  createOwnedDatabase,
  listSchemas,
  type OwnedDatabase,
  queryOnce,
} from "../../support/postgres/owned-database.ts";

const finding = (status: string, message: string, remedy = ""): unknown =>
  expect.objectContaining({
    status,
    message: expect.stringContaining(message),
    ...(status !== "ok" && { remedy: expect.stringContaining(remedy) }),
  });

let server: Awaited<ReturnType<typeof startDurablePostgres>>;
let database: OwnedDatabase;
const asSuperuser = (text: string): Promise<unknown> => queryOnce(database.superuserUrl, text);
const check = async (name: string, url = database.url): Promise<unknown> =>
  (await diagnose(url))[`PostgreSQL ${name}`];
const withUrl = (changes: Partial<URL>): string => Object.assign(new URL(database.url), changes).href;

beforeAll(async () => {
  server = await startDurablePostgres();
  database = await createOwnedDatabase({}, server.url);
});
afterAll(() => server[Symbol.asyncDispose]());
afterEach(() => void vi.useRealTimers());

describe("before the first migration", () => {
  it("only notes that and the default tuning, and creates nothing", async () => {
    const findings = Object.values(await diagnose(database.url));
    expect(findings).toHaveLength(13);
    expect(findings.filter(({ status }) => status !== "ok")).toEqual([
      finding("note", "not been migrated", "weir -- migrate"),
      finding("note", "write-ahead log", "wal_compression = pglz, checkpoint_timeout = 30min"),
    ]);
    expect(await listSchemas(database.url)).toEqual([]);
  });

  it("accepts an empty read replica", async () => {
    await using empty = await createEmptyDatabase(server.url);
    const findings = Object.values(await diagnose(database.url, { WEIR_READ_DATABASE_URL: empty.url }));
    expect(findings.filter(({ status }) => status === "problem")).toEqual([]);
  });

  it("gives the statement that grants missing rights", async () => {
    const grant = `grant create, temporary on database ${database.name} to ${database.name}`;
    await asSuperuser(`revoke temporary on database ${database.name} from public, ${database.name}`);
    expect(await check("rights")).toEqual(finding("problem", "lacks the rights", grant));
    await asSuperuser(grant);
    expect(await check("rights")).toEqual(finding("ok", "can migrate"));
  });

  it("finds a schema name that is taken", async () => {
    await asSuperuser("create schema admin");
    expect(await check("schema")).toEqual(finding("problem", "schema named admin", "database of its own"));
    await asSuperuser("drop schema admin");
  });
});

describe("a connection that fails", () => {
  it("gets a remedy for its cause, without the password", async () => {
    const findings = await diagnose(withUrl({ password: "not-the-password" }));
    expect(Object.values(findings)).toEqual([finding("problem", "authentication failed", "password")]);
    expect(JSON.stringify(findings)).not.toContain("not-the-password");
    expect(await check("connection", withUrl({ pathname: "/missing" }))).toEqual(
      finding("problem", "does not exist", "Create the database"),
    );
    expect(await check("connection", withUrl({ search: "?sslrootcert=missing.pem" }))).toEqual(
      finding("problem", "missing.pem", "TLS parameters"),
    );
  });

  it("does not wait forever for a server that does not respond", async () => {
    await using proxy = await createProxy(database.url);
    proxy.silence();
    expect(await check("connection", proxy.url)).toEqual(finding("problem", "timeout", "can reach"));
  });
});

describe("a migrated database", () => {
  beforeAll(() => migrate({ url: database.url, logger: silentLogger }));

  it("is noted for its detached partitions", async () => {
    expect(await check("retention")).toEqual(finding("ok", "No table partition"));
    await asSuperuser("create table events.event_2020_01 (); create table events.event_2020_02_03 ()");
    expect(await check("retention")).toEqual(finding("note", "piling up: 2", "WEIR_RETENTION_DROP"));
    await asSuperuser("drop table events.event_2020_01, events.event_2020_02_03");
  });

  it("is compared with the migration files", async () => {
    expect(await check("schema")).toEqual(finding("ok", "up to date"));
    await asSuperuser("delete from migration.applied where name like '0039%'");
    expect(await check("schema")).toEqual(finding("note", "0039_recoveries.sql", "weir -- migrate"));
    await asSuperuser("insert into migration.applied values ('9999_later.sql', '')");
    expect(await check("schema")).toEqual(finding("note", "9999_later.sql", "Upgrade"));
    await asSuperuser("update migration.applied set sha256 = '' where name like '0001%'");
    expect(await check("schema")).toEqual(finding("problem", "0001_events.sql", "Restore"));
  });

  it("reports a role that does not own the tables, and goes on after a check that it may not run", async () => {
    await using other = await createOwnedDatabase({}, server.url);
    const url = withUrl({ username: other.name, password: other.name });
    expect(await diagnose(url, { WEIR_READ_DATABASE_URL: url })).toMatchObject({
      "PostgreSQL rights": finding("problem", "belong to", `grant ${database.name} to ${other.name}`),
      "PostgreSQL schema": finding("problem", "permission denied", "rights"),
      "PostgreSQL durability": finding("ok", "durable in Weir's own database"),
      "PostgreSQL disk": finding("ok", "not full"),
      "Read replica rights": finding("problem", "cannot read", "pg_read_all_data"),
    });
  });

  it("reports a read replica that is an empty or a different database", async () => {
    await using empty = await createEmptyDatabase(server.url);
    await using other = await createTestDatabase(server.url);
    const withReplica = (url: string) => diagnose(database.url, { WEIR_READ_DATABASE_URL: url });
    expect(await withReplica(empty.url)).toMatchObject({
      "Read replica rights": finding("ok", "no tables"),
      "Read replica contents": finding("problem", "lacks Weir's tables", "WEIR_READ_DATABASE_URL"),
    });
    expect(await withReplica(other.url)).toMatchObject({
      "Read replica contents": finding("problem", "different database", "WEIR_READ_DATABASE_URL"),
    });
    const same = { "Read replica contents": finding("ok", "same database") };
    expect(await withReplica(database.url)).toMatchObject(same);
    await asSuperuser("revoke execute on function pg_control_system from public");
    expect(await withReplica(database.superuserUrl)).toMatchObject(same);
  });

  it("notes a clock difference", async () => {
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 3_600_000 });
    expect(await check("clock")).toEqual(finding("note", "behind", "NTP"));
  });

  it("compares the connection limit with the pools", async () => {
    await asSuperuser(`alter role ${database.name} connection limit 60`);
    expect(await check("connection limit")).toEqual(finding("ok", "allows 60 connections"));
    const findings = await diagnose(database.url, { WEIR_DATABASE_POOL: "40" });
    expect(findings["PostgreSQL connection limit"]).toEqual(finding("problem", "worker up to 45", "Raise"));
  });

  it("counts few enough connections for three servers and three workers in a default PostgreSQL", async () => {
    const { message } = (await diagnose(database.url))["PostgreSQL connection limit"]!;
    const [, server, worker] = /process uses up to (\d+), and each worker up to (\d+)/.exec(message)!;
    // Three of the default 100 are reserved for superusers.
    expect(3 * (Number(server) + Number(worker))).toBeLessThanOrEqual(97);
  });

  it("reports defaults that stop writes or triggers", async () => {
    await asSuperuser(`alter role ${database.name} set default_transaction_read_only = on;
      alter role ${database.name} set session_replication_role = replica`);
    expect(await diagnose(database.url)).toMatchObject({
      "PostgreSQL rights": finding("problem", "read-only", "primary"),
      "PostgreSQL durability": finding("problem", "session_replication_role", "Reset"),
    });
  });
});

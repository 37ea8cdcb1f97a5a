import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { createListener } from "#postgres/db/listener.ts";
import { probe } from "#postgres/db/health/probe.ts";
import { read } from "#postgres/db/read.ts";
import { SEARCH_SETTINGS } from "#event-store/postgres/index.ts";

import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import {
  createOwnedDatabase,
  listSchemas,
  type OwnedDatabase,
  queryOnce,
} from "../../support/postgres/owned-database.ts";
import { isSkipped, leftoversIn, type PgBouncer, startPgBouncer } from "../../support/postgres/pgbouncer.ts";
import { EXPECTED_ROUND_TRIP, runRoundTrip } from "./round-trip.ts";

const REJECTED = /pooler is in transaction or statement mode.*pool_mode = session/;
const READ_POOL = { readOnly: true, settings: SEARCH_SETTINGS };

describe.skipIf(isSkipped)("PgBouncer in session mode", () => {
  const stack = new AsyncDisposableStack();
  let database: OwnedDatabase;
  let pooler: PgBouncer;
  beforeAll(async () => {
    database = stack.use(await createOwnedDatabase());
    pooler = stack.use(await startPgBouncer(database.url, { pool_mode: "session", default_pool_size: 60 }));
    await migrate({ url: pooler.url, logger: silentLogger });
  });
  afterAll(() => stack.disposeAsync());

  it.concurrent("says so if the pool has no spare connection for checking its mode", async ({ expect }) => {
    await using full = await startPgBouncer(database.url, { pool_mode: "session", default_pool_size: 1 });
    await using db = openDatabase(full.url);
    await expect(db.pool.query("select 1")).rejects.toThrow("needs one spare connection");
  });

  it("checks the mode once, so that a pool can use every connection", async () => {
    await using full = await startPgBouncer(database.url, { pool_mode: "session", default_pool_size: 3 });
    await using db = openDatabase(full.url);
    const clients = await Array.fromAsync([1, 2, 3], () => db.pool.connect());
    for (const client of clients) client.release();
    expect(db.countConnections().idle).toBe(3);
  });

  it.concurrent("stores, finds and delivers events", { timeout: 120_000 }, async ({ expect }) => {
    expect(await runRoundTrip(pooler.url)).toEqual(EXPECTED_ROUND_TRIP);
    expect((await diagnose(pooler.url))["PostgreSQL pooler"]?.message).toBe("The pooler is in session mode.");
  });

  it("keeps timeouts and read-only pools, and leaves nothing to the next client", async () => {
    await using small = await startPgBouncer(database.url, { pool_mode: "session", default_pool_size: 2 });
    {
      await using db = openDatabase(small.url, { ...READ_POOL, poolSize: 1, statementTimeoutMs: 500 });
      await expect(read(db, { name: "nap", text: "select pg_sleep(60)" })).rejects.toMatchObject({
        cause: { code: "57014" },
      });
      await expect(read(db, { text: "create table never ()" })).rejects.toMatchObject({ code: "25006" });
    }
    expect(await Promise.all([leftoversIn(small.url), leftoversIn(small.url)])).toEqual([[], []]);
  });

  it("cancels the right backend when a read is aborted", async () => {
    await using db = openDatabase(pooler.url, { statementTimeoutMs: 600_000 });
    await expect.poll(() => db.probes.query("select 1")).toBeDefined();
    const abort = new AbortController();
    const reading = read(db, { text: "select pg_sleep(600)" }, abort.signal).catch((error: unknown) => error);
    const sleeping = `select from pg_stat_activity where usename = current_user and wait_event = 'PgSleep'`;
    await expect.poll(() => queryOnce(database.url, sleeping)).toHaveLength(1);
    abort.abort("no longer needed");
    expect(await reading).toBe("no longer needed");
  });

  it("passes notifications on", async () => {
    const onNotify = vi.fn<(payload?: string) => void>();
    const listener = createListener(pooler.url, silentLogger).on("news", onNotify);
    stack.defer(() => listener.close());
    listener.open();
    await expect.poll(() => onNotify.mock.calls).toHaveLength(1);
    await queryOnce(pooler.url, "notify news, 'hello'");
    await expect.poll(() => onNotify.mock.lastCall).toEqual(["hello"]);
  });
});

describe.skipIf(isSkipped)("PgBouncer that shares backends", () => {
  it.each([
    { pool_mode: "transaction", default_pool_size: 1 },
    { pool_mode: "transaction", default_pool_size: 8 },
    { pool_mode: "transaction", default_pool_size: 2, server_round_robin: 1 },
    { pool_mode: "statement", default_pool_size: 2 },
  ])("is rejected before anything is set or migrated: %j", async (settings) => {
    await using database = await createOwnedDatabase();
    await using pooler = await startPgBouncer(database.url, settings);
    const everyBackend = <T>(work: () => Promise<T>): Promise<T[]> =>
      Promise.all(Array.from({ length: settings.default_pool_size }, work));
    await everyBackend(() => queryOnce(pooler.url, "select pg_sleep(0.2)"));

    await expect(migrate({ url: pooler.url, logger: silentLogger })).rejects.toThrow(REJECTED);
    await using db = openDatabase(pooler.url, { ...READ_POOL, poolSize: 8, connectTimeoutMs: 10_000 });
    await everyBackend(() => expect(read(db, { name: "one", text: "select 1" })).rejects.toThrow(REJECTED));
    await expect.poll(async () => (await probe(db))?.text).toMatch(REJECTED);
    expect((await diagnose(pooler.url))["PostgreSQL pooler"]).toMatchObject({ status: "problem" });

    expect((await everyBackend(() => leftoversIn(pooler.url))).flat()).toEqual([]);
    expect(await listSchemas(database.url)).toEqual([]);
  });
});

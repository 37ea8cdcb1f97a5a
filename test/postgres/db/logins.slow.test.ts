import pg from "pg";
import { afterEach, describe, expect, test, vi } from "vitest";

import { openEventLog } from "#event-log/open.ts";
import { probe } from "#postgres/db/health/probe.ts";
import { findReadOnlyCause } from "#postgres/db/health/read-only.ts";
import { createLogins } from "#postgres/db/sessions/login-backoff.ts";
import { transaction } from "#postgres/db/tx.ts";
import { loadConfig } from "#runtime/config.ts";

import { PREPARE_SETTINGS, prepare } from "../../../workers/prepare.ts";
import { silentLogger } from "../../support/logger.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { startLossyLink } from "../../support/postgres/lossy-link.ts";

afterEach(() => void vi.useRealTimers());

test("a slow login is not an outage, and the doctor reports its time", async () => {
  await using database = await createOwnedDatabase();
  using link = Object.assign(await startLossyLink(database.url), { loginDelayMs: 1_200, roundTripMs: 12 });
  await using db = openDatabase(link.url);
  const [outage, findings, impatient] = await Promise.all([
    probe(db),
    diagnose(link.url),
    diagnose(link.url, { WEIR_DATABASE_CONNECT_TIMEOUT: "1s" }),
  ]);
  expect(outage).toBeUndefined();
  expect(findings["PostgreSQL connection"]!.message).toMatch(
    /login took \d{4} ms, and a round trip takes \d{2,} ms/,
  );
  expect(impatient["PostgreSQL connection"]).toMatchObject({
    status: "problem",
    remedy: expect.stringContaining("WEIR_DATABASE_CONNECT_TIMEOUT"),
  });
});

test("a start whose login times out names the setting to raise", async () => {
  await using database = await createOwnedDatabase();
  using link = Object.assign(await startLossyLink(database.url), { loginDelayMs: Infinity });
  const config = loadConfig(PREPARE_SETTINGS, { WEIR_DATABASE_URL: link.url });
  await using eventLog = await openEventLog(config, silentLogger);
  const options = { databaseUrl: link.url, connectTimeoutMs: 100, waitMs: 0, log: silentLogger };
  expect(await prepare({ ...options, eventLog, logKind: "postgres" })).toEqual([
    expect.stringContaining("Set WEIR_DATABASE_CONNECT_TIMEOUT"),
  ]);
});

test("all pools share one backoff for a wrong password, which lasts at most two seconds", async () => {
  await using database = await createOwnedDatabase();
  using link = await startLossyLink(database.url);
  await using db = openDatabase(Object.assign(new URL(link.url), { password: "new" }).href);
  vi.useFakeTimers({ toFake: ["performance"] });
  for (let ms = 0; ms < 10_000; ms += 100) {
    for (const pool of [db.pool, db.probes]) await expect(pool.query("select")).rejects.toThrow("password");
    vi.advanceTimersByTime(100);
  }
  // At 0, 0.1, 0.3, 0.7, 1.5, 3.1, 5.1, 7.1 and 9.1 seconds.
  expect(link.logins).toBe(9);
  await queryOnce(database.superuserUrl, `alter role ${database.name} password 'new'`);
  vi.advanceTimersByTime(2_000);
  for (const pool of [db.pool, db.probes]) await pool.query("select");
});

describe.each([
  { cause: "a rejected login", refuse: "nologin", admit: "login", code: "28000" },
  { cause: "a lack of slots", refuse: "connection limit 0", admit: "connection limit -1", code: "53300" },
])("the backoff for $cause", ({ refuse, admit, code }) => {
  async function startRefusing(stack: AsyncDisposableStack) {
    const database = stack.use(await createOwnedDatabase());
    const link = stack.use(await startLossyLink(database.url));
    const alterRole = (how: string) => queryOnce(database.superuserUrl, `alter role ${database.name} ${how}`);
    await alterRole(refuse);
    const { Client } = createLogins(link.url, pg.Client);
    const pool = new pg.Pool({ connectionString: link.url, Client });
    stack.defer(() => pool.end());
    vi.useFakeTimers({ toFake: ["performance"] });
    /** Waits, and makes three logins at once. Returns their errors' codes, and how many reached the server. */
    async function logInAfter(ms: number) {
      vi.advanceTimersByTime(ms);
      const before = link.logins;
      const logIn = () =>
        pool.connect().then(
          (client) => client.release(true),
          (error) => error.code,
        );
      return { codes: await Promise.all([logIn(), logIn(), logIn()]), attempts: link.logins - before };
    }
    return { logInAfter, alterRole };
  }

  test("lets only one of several callers try when it ends, and all of them after a success", async () => {
    await using stack = new AsyncDisposableStack();
    const { logInAfter, alterRole } = await startRefusing(stack);
    await logInAfter(0);
    expect(await logInAfter(2_000)).toEqual({ codes: [code, code, code], attempts: 1 });
    await alterRole(admit);
    await logInAfter(2_000);
    expect(await logInAfter(0)).toEqual({ codes: [undefined, undefined, undefined], attempts: 3 });
  });

  test("starts anew after ten seconds without an attempt", async () => {
    await using stack = new AsyncDisposableStack();
    const { logInAfter } = await startRefusing(stack);
    for (let round = 0; round < 4; round++) await logInAfter(9_000);
    expect(await logInAfter(1_000)).toMatchObject({ attempts: 0 });
    await logInAfter(10_000);
    expect(await logInAfter(1_000)).toMatchObject({ attempts: 1 });
  });
});

test("read-only connections are kept during the backoff, and all replaced once a new connection can write", async () => {
  await using database = await createOwnedDatabase({ default_transaction_read_only: "on" });
  using link = await startLossyLink(database.url);
  await using db = openDatabase(link.url);
  const write = { text: "create table orders ()" };
  vi.useFakeTimers({ toFake: ["performance"] });
  for (let round = 0; round < 3; round++) {
    await expect(db.pool.query(write)).rejects.toThrow("read-only");
    await expect(transaction(db, (tx) => tx.query(write))).rejects.toThrow("read-only");
    expect(await findReadOnlyCause(db)).toBeDefined();
    await db.pool.query("select");
  }
  // The pool's connection, its one replacement, and the probe connection.
  expect(link.logins).toBe(3);
  await queryOnce(database.superuserUrl, `alter role ${database.name} reset all`);
  vi.advanceTimersByTime(2_000);
  await findReadOnlyCause(db);
  expect(await findReadOnlyCause(db)).toBeUndefined();
  await db.pool.query(write);
});

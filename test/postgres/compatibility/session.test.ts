import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { safeRetentionTime } from "#event-store/postgres/retention/expire-long.ts";

import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import {
  createOwnedDatabase,
  type OwnedDatabase,
  queryOnce,
  UNUSUAL_DEFAULTS,
} from "../../support/postgres/owned-database.ts";

let database: OwnedDatabase;
beforeAll(async () => {
  database = await createOwnedDatabase({ ...UNUSUAL_DEFAULTS, transaction_timeout: "1h" });
  await migrate({ url: database.url, logger: silentLogger });
});
afterAll(() => database[Symbol.asyncDispose]());
afterEach(() => void vi.unstubAllEnvs());

const rowOf = async (db: Database, text: string, values: unknown[] = []): Promise<unknown> =>
  (await db.pool.query(text, values)).rows[0];
const show = async (db: Database, ...names: string[]): Promise<unknown> =>
  rowOf(db, `select ${names.map((name) => `current_setting('${name}') as ${name}`).join(", ")}`);

test("a role's defaults do not change how values are written and read", async () => {
  await using db = openDatabase(database.url);
  const row = await rowOf(
    db,
    String.raw`select '2026-02-03 04:05:06Z'::timestamptz::text as time, '01/02/2026'::date::text as date,
      interval '1 day 2 hours'::text as interval, '\x5c'::bytea::text as bytes, 1 / 3::float8 as third,
      ($1::text[])[1] as element, 1 = null as equal, length($2) as length, 'events.event'::regclass::text as name`,
    [[null], "ğ"],
  );
  expect(row).toEqual({
    time: "2026-02-03 04:05:06+00",
    date: "2026-01-02",
    interval: "1 day 02:00:00",
    bytes: String.raw`\x5c`,
    third: 1 / 3,
    element: null,
    equal: null,
    length: 1,
    name: "events.event",
  });
});

test("retention reads the time correctly under a DateStyle that is not ISO", async () => {
  await using db = openDatabase(database.url);
  const clock = new Date("2020-02-03T04:05:06Z");
  expect(await safeRetentionTime(db, clock)).toEqual(clock);
});

test("transactions are read committed and durable, and have only Weir's timeouts", async () => {
  await using db = openDatabase(database.url);
  const expected = {
    transaction_isolation: "read committed",
    synchronous_commit: "on",
    gin_fuzzy_search_limit: "0",
    statement_timeout: "30s",
    lock_timeout: "0",
    transaction_timeout: "0",
    client_min_messages: "notice",
    idle_session_timeout: "40s",
  };
  expect(await show(db, ...Object.keys(expected))).toEqual(expected);
});

test("no schema can shadow a built-in function", async () => {
  await queryOnce(database.url, "create function public.pi() returns float8 language sql return 3");
  await using db = openDatabase(`${database.url}?options=-c%20search_path=public,pg_catalog`);
  expect(await rowOf(db, "select pi()")).toEqual({ pi: Math.PI });
});

test.each(["the URL", "PGOPTIONS"])(
  "options from %s apply, except where Weir has its own",
  async (source) => {
    const options = "-c jit=on -c statement_timeout=1h -c work_mem=7MB -c synchronous_commit=remote_apply";
    if (source === "PGOPTIONS") vi.stubEnv("PGOPTIONS", options);
    const query =
      source === "the URL" ? `?options=${encodeURIComponent(options)}&application_name=other` : "";
    await using db = openDatabase(database.url + query, { settings: { jit: "off" } });
    const expected = {
      jit: "off",
      statement_timeout: "30s",
      application_name: "weir test",
      work_mem: "7MB",
      synchronous_commit: "remote_apply",
    };
    expect(await show(db, ...Object.keys(expected))).toEqual(expected);
  },
);

import { afterAll, beforeAll, expect, test } from "vitest";

import { createProfile, type Database, type DatabaseOptions, sharePool } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { connectAndReadSlots } from "#postgres/db/budget/slots.ts";

import { silentLogger } from "../../support/logger.ts";
import { createOwnedDatabase, type OwnedDatabase, queryOnce } from "../compatibility/owned-database.ts";
import { createProxy, openDatabase } from "../fixture.ts";

let database: OwnedDatabase;
beforeAll(async () => {
  database = await createOwnedDatabase({ lock_timeout: "7s" });
});
afterAll(() => database[Symbol.asyncDispose]());

async function limit(role: number, own = -1): Promise<void> {
  const { name, superuserUrl } = database;
  await queryOnce(
    superuserUrl,
    `alter role ${name} connection limit ${role}; alter database ${name} connection limit ${own}`,
  );
}

/** A profile with `shared` connections, and a way to open pools that borrow up to two of them. */
function openProfile(shared: number, url = database.url) {
  const stack = new AsyncDisposableStack();
  const limits = { statementTimeoutMs: 30_000, connectTimeoutMs: 10_000 };
  const profile = stack.use(
    createProfile({ ...limits, url, poolSize: shared, applicationName: "weir shared", logger: silentLogger }),
  );
  const open = (options: Partial<DatabaseOptions> = {}): Database =>
    stack.use(openDatabase(url, { profile, small: { poolSize: 2, borrows: true }, ...options }));
  return Object.assign(stack, { open, shared: profile.shared });
}

const show = async (db: Database, name: string): Promise<unknown> =>
  (await db.pool.query<{ value: string }>("select current_setting($1) as value", [name])).rows[0]!.value;

test.each([
  [49, -1, "weir shared"],
  [60, 49, "weir shared"],
  [50, 50, "weir test"],
])("with limits of %i for the role and %i for the database, a pool uses %s", async (role, own, name) => {
  await limit(role, own);
  await using profile = openProfile(1);
  expect(await show(profile.open(), "application_name")).toBe(name);
});

test("connections that the server reserves are not allowed", async () => {
  await limit(-1);
  const [{ max }] = (await queryOnce(
    database.url,
    "select current_setting('max_connections')::int as max",
  )) as [{ max: number }];
  expect(await connectAndReadSlots(database.url, 10_000)).toMatchObject({ allowed: max - 3 });
});

test("the limit is learned when PostgreSQL becomes available", async () => {
  await limit(20);
  await using proxy = await createProxy(database.url);
  await proxy.cut();
  await using profile = openProfile(1, proxy.url);
  const db = profile.open();
  await expect(show(db, "application_name")).rejects.toThrow("ECONNREFUSED");
  await proxy.restore();
  expect(await show(db, "application_name")).toBe("weir shared");
});

test("a borrowed connection has the settings and the plans of its pool, and none of the last user's", async () => {
  await limit(20);
  await using profile = openProfile(1);
  const generic = { plan_cache_mode: "force_generic_plan" };
  const plain = profile.open({ settings: generic });
  const settings = { ...generic, enable_seqscan: "off", lock_timeout: "250ms" };
  const tuned = profile.open({ settings, readOnly: true, statementTimeoutMs: 20_000 });
  const names = ["enable_seqscan", "lock_timeout", "transaction_read_only", "statement_timeout"];
  const settingsOf = (db: Database) => Promise.all(names.map((name) => show(db, name)));
  expect(await settingsOf(tuned)).toEqual(["off", "250ms", "on", "20s"]);
  expect(await settingsOf(plain)).toEqual(["on", "0", "off", "30s"]);

  await plain.pool.query("create table tiny (id int primary key); insert into tiny values (1); analyze tiny");
  async function planOf({ pool }: Database): Promise<string> {
    await pool.query({ name: "find", text: "select from tiny where id = $1", values: [1] });
    const latest = "select name from pg_prepared_statements order by prepare_time desc limit 1";
    const { name } = (await pool.query<{ name: string }>(latest)).rows[0]!;
    return JSON.stringify((await pool.query(`explain execute "${name}" (1)`)).rows);
  }
  expect(await planOf(plain)).toContain("Seq Scan");
  expect(await planOf(tuned)).toContain("Index");
});

test("a pool cannot borrow more than its size, so those who hold its connections can still get another", async () => {
  await limit(20);
  await using profile = openProfile(3);
  const [admin, reads] = [profile.open(), profile.open()];
  const nested = async (): Promise<unknown> => {
    const client = await admin.pool.connect();
    return show(reads, "application_name").finally(() => client.release());
  };
  expect(await Promise.all(Array.from({ length: 8 }, nested))).toHaveLength(8);
  expect(profile.shared.totalCount).toBe(3);
});

test("exports take turns on a pool that borrows, and so leave it a connection for searches", async () => {
  await limit(20);
  await using profile = openProfile(3);
  const db = profile.open();
  await db.pool.query("select 1");
  const limits = { applicationName: "weir export", statementTimeoutMs: 30_000 };
  const exports = sharePool(db, limits, limits);
  const stop = new AbortController();
  const slow = [1, 2].map(() => read(exports, { text: "select pg_sleep(25)" }, stop.signal));
  const ended = Promise.allSettled(slow);
  await expect.poll(() => exports.share!.connections.used).toBe(1);
  expect(await read(db, { text: "select 1 as one" })).toEqual([{ one: 1 }]);
  stop.abort();
  await ended;
});

import type pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, test, vi } from "vitest";

import { cacheOf } from "#event-store/row-groups/cache.ts";
import { type Budget, createBudget } from "#postgres/db/budget/budget.ts";
import { type PoolName, servePools, serverPools, workerPools } from "#postgres/db/budget/pools.ts";
import { budgetSize, type ProcessKind } from "#postgres/db/budget/size.ts";
import { readSlots } from "#postgres/db/budget/slots.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findRunningProcesses } from "#postgres/db/version-gate.ts";
import { type Environment, loadConfig } from "#runtime/config.ts";

import { silentLogger } from "../../support/logger.ts";
import { createOwnedDatabase, type OwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { createProxy } from "../../support/postgres/fixture.ts";
import { startLossyLink } from "../../support/postgres/lossy-link.ts";

const POOLS = { server: serverPools, workers: workerPools, serve: servePools };

let database: OwnedDatabase;
beforeAll(async () => {
  database = await createOwnedDatabase({ lock_timeout: "7s" });
});
afterAll(() => database[Symbol.asyncDispose]());
beforeEach(async () => {
  await limit(-1);
  await vi.waitUntil(async () => (await sessions()).length === 0, { timeout: 30_000 });
});

async function limit(role: number, own = -1): Promise<void> {
  const { name, superuserUrl } = database;
  await queryOnce(
    superuserUrl,
    `alter role ${name} connection limit ${role}; alter database ${name} connection limit ${own}`,
  );
}

const sessions = (columns = ""): Promise<unknown[]> =>
  queryOnce(
    database.superuserUrl,
    `select ${columns} from pg_stat_activity where usename = '${database.name}'`,
  );

const configOf = (env: Environment) =>
  loadConfig(["database", "kafka", "outbox", "admin", "search", "tail", "delivery"], {
    WEIR_DATABASE_URL: database.url,
    ...env,
  });

function openBudget(kind: ProcessKind = "serve", env: Environment = {}, log = silentLogger): Budget {
  const config = configOf(env);
  return createBudget({ kind, pools: POOLS[kind](config), config, settings: {}, log });
}

const show = async (db: Database, name: string): Promise<unknown> =>
  (await db.pool.query<{ value: string }>("select current_setting($1) as value", [name])).rows[0]!.value;

/** Has ten callers ask each pool for a connection, and keep it until the result is disposed of. */
async function fill(budget: Budget, ...names: readonly PoolName[]): Promise<AsyncDisposable> {
  const done = Promise.withResolvers<void>();
  const keep = (client: pg.PoolClient): Promise<void> => done.promise.then(() => client.release());
  const callers: Promise<void>[] = [];
  for (const name of names) {
    const db = budget.open(name);
    callers.push(...Array.from({ length: 10 }, () => db.pool.connect().then(keep)));
    await expect.poll(() => db.countConnections().waiting).toBeGreaterThan(0);
  }
  return {
    async [Symbol.asyncDispose]() {
      done.resolve();
      await Promise.all(callers);
    },
  };
}

test.each([
  // 97 and 17 slots are a max_connections of 100 and 20, less 3 for superusers. With 97, a budget is the sum of its pools:
  // a server has 1 control + 4 admin + 3 pull + 8 read + 2 progress + 4 log, and a worker 1 control + 6 write + 4 deliver + 4 log.
  // `serve` starts from its small budget of 7, however many slots there are.
  [{}, 97, [22, 15, 7]],
  // The log's 4 are not needed.
  [{ WEIR_KAFKA_BROKERS: "kafka.invalid:9092" }, 97, [18, 11, 7]],
  // The server's 8 read and 2 progress connections go to the replica.
  [{ WEIR_READ_DATABASE_URL: "postgres://replica.invalid/weir" }, 97, [12, 15, 7]],
  // Below 50 slots, all have their SMALL_BUDGETS. Of those, a worker shares 4 connections and `serve` 2.
  [{}, 17, [6, 8, 7]],
  // A small budget grows until it shares as many as the pool's size: 8 + (6 - 4), and 7 + (6 - 2).
  [{ WEIR_DATABASE_POOL: "6" }, 17, [6, 10, 11]],
  // The worker has 15 - 6 + 40, and `serve` 7 + (40 - 2).
  [{ WEIR_DATABASE_POOL: "40" }, 97, [22, 49, 45]],
  [{ WEIR_DATABASE_POOL: "40", WEIR_DATABASE_CONNECTIONS: "12" }, 17, [12, 12, 12]],
])("with %j and %i slots, the budgets of a server, a worker and serve are %j", (env, allowed, sizes) => {
  const config = configOf(env);
  const kinds = ["server", "workers", "serve"] as const;
  expect(kinds.map((kind) => budgetSize(kind, POOLS[kind](config), config.database, allowed))).toEqual(sizes);
});

/** Below 50 slots, a server has 6 connections. One is the control connection, and three are reserved. */
const SHARED_IN_SMALL_SERVER = 6 - 1 - 3;
const DEFAULT_READ_POOL = 8;

test.each([
  [49, -1, {}, SHARED_IN_SMALL_SERVER],
  [60, 49, {}, SHARED_IN_SMALL_SERVER],
  [50, 50, {}, DEFAULT_READ_POOL],
  [20, -1, { WEIR_READ_DATABASE_POOL: "9" }, 9],
])(
  "with limits of %i for the role and %i for the database, and %j, %i searches run",
  async (role, own, env, used) => {
    await limit(role, own);
    await using budget = openBudget("server", env);
    await using _searches = await fill(budget, "read");
    expect(budget.open("read").countConnections()).toEqual({ idle: 0, used, waiting: 10 - used });
  },
);

test("connections that the server reserves are not allowed", async () => {
  await using budget = openBudget();
  const db = budget.open("admin");
  const max = Number(await show(db, "max_connections"));
  const reserved = Number(await show(db, "superuser_reserved_connections"));
  expect(reserved).toBeGreaterThan(0);
  expect(await readSlots(db.pool, 10_000)).toMatchObject({ allowed: max - reserved });
});

test("the limit is learned when PostgreSQL becomes available", async () => {
  await limit(20);
  await using proxy = await createProxy(database.url);
  await proxy.cut();
  await using budget = openBudget("server", { WEIR_DATABASE_URL: proxy.url });
  const db = budget.open("read");
  await expect(show(db, "application_name")).rejects.toThrow("ECONNREFUSED");
  await proxy.restore();
  await using _searches = await fill(budget, "read");
  expect(db.countConnections().used).toBe(SHARED_IN_SMALL_SERVER);
});

test("searches and background work leave a connection each for the log, storing, leases and operators", async () => {
  await using budget = openBudget();
  await using _searches = await fill(budget, "read", "export", "tail", "maintain");
  const reserved = ["append", "write", "pull", "admin"] as const;
  await using _others = await fill(budget, ...reserved);
  expect(reserved.map((name) => budget.open(name).countConnections().used)).toEqual([1, 1, 1, 1]);
  await expect.poll(() => budget.open("deliver").probes.query("select 1")).toBeDefined();
  // The whole budget of `serve`: 2 shared connections, 4 reserved ones, and the control connection.
  await expect.poll(() => sessions()).toHaveLength(7);
});

test("those who hold every other connection of the smallest budget can still use the log", async () => {
  await using budget = openBudget("serve", { WEIR_DATABASE_CONNECTIONS: "6" });
  await using _busy = await fill(budget, "admin", "maintain", "write", "deliver", "read");
  expect(await show(budget.open("append"), "application_name")).toBe("weir log append");
  expect(await show(budget.open("log"), "application_name")).toBe("weir log");
});

test.each(["export", "tail", "maintain"] as const)(
  "the pool %s leaves a connection for searches",
  async (name) => {
    await using budget = openBudget();
    await using _slow = await fill(budget, name);
    expect(await show(budget.open("read"), "application_name")).toBe("weir server");
  },
);

test("a borrowed connection has the settings and the plans of its pool, and none of the last user's", async () => {
  await using budget = openBudget();
  const generic = { plan_cache_mode: "force_generic_plan" };
  const plain = budget.open("export", { settings: generic });
  const settings = { ...generic, enable_seqscan: "off", lock_timeout: "250ms" };
  const tuned = budget.open("read", { settings, readOnly: true });
  async function settingsOf(db: Database): Promise<unknown[]> {
    const names = [
      "application_name",
      "enable_seqscan",
      "lock_timeout",
      "transaction_read_only",
      "statement_timeout",
    ];
    return Array.fromAsync(names, (name) => show(db, name));
  }
  expect(await settingsOf(tuned)).toEqual(["weir server", "off", "250ms", "on", "2s"]);
  expect(await settingsOf(plain)).toEqual(["weir server export", "on", "0", "off", "1min"]);

  await plain.pool.query("create table tiny (id int primary key); insert into tiny values (1); analyze tiny");
  async function planOf({ pool }: Database): Promise<string> {
    await pool.query({ name: "find", text: "select from tiny where id = $1", values: [1] });
    const latest = "select name from pg_prepared_statements order by prepare_time desc limit 1";
    const { name } = (await pool.query<{ name: string }>(latest)).rows[0]!;
    return JSON.stringify((await pool.query(`explain execute "${name}" (1)`)).rows);
  }
  expect(await planOf(plain)).toContain("Seq Scan");
  expect(await planOf(tuned)).toContain("Index");
  expect(await sessions()).toHaveLength(1);
});

test("other work leaves appends, storing and pulls their connections, however long ago they used them", async () => {
  await using budget = openBudget();
  const backendsOf = (...names: readonly PoolName[]): Promise<unknown[]> =>
    Array.fromAsync(names, async (name) => {
      const { rows } = await budget.open(name).pool.query<{ pid: number }>("select pg_backend_pid() as pid");
      return rows[0]!.pid;
    });
  const urgent = await backendsOf("append", "write", "pull");
  const others = await backendsOf("log", "deliver", "admin", "read", "progress", "log");
  expect(others.filter((pid) => urgent.includes(pid))).toEqual([]);
  expect(await backendsOf("append", "write", "pull")).toEqual(urgent);
});

test("one connection listens, probes and shows the process, and listens again when it is replaced", async () => {
  await using budget = openBudget();
  const { listener, probes } = budget.open("admin");
  const heard: (string | undefined)[] = [];
  listener.on("news", (payload) => heard.push(payload)).open();
  await expect.poll(() => heard).toEqual([undefined]);
  expect(await findRunningProcesses(probes)).toEqual([expect.stringContaining("a worker")]);
  expect(await sessions("application_name")).toEqual([{ application_name: "weir workers" }]);

  (await probes.connect()).release(true);
  await expect.poll(() => heard).toEqual([undefined, undefined]);
  await probes.query("notify news, 'a'");
  await expect.poll(() => heard.at(-1)).toBe("a");
});

test("a pool gives up a connection if the control connection finds no slot", async () => {
  await limit(3);
  await using budget = openBudget();
  const pools = (["append", "write", "pull"] as const).map((name) => budget.open(name));
  const usePools = (): Promise<unknown> => Promise.all(pools.map((db) => show(db, "application_name")));
  await usePools();
  await expect.poll(() => sessions()).toHaveLength(3);
  await expect.poll(() => usePools().then(() => pools[0]!.probes.query("select"))).toBeDefined();
  await usePools();
});

test("a caller whose login is slow takes a connection that is open", async () => {
  using link = await startLossyLink(database.url);
  await using budget = openBudget("serve", {
    WEIR_DATABASE_URL: link.url,
    WEIR_DATABASE_CONNECT_TIMEOUT: "2s",
  });
  await expect.poll(() => show(budget.open("write"), "application_name")).toBe("weir workers");
  link.loginDelayMs = 3_000;
  expect(await show(budget.open("read"), "application_name")).toBe("weir server");
});

test("if a connection is refused, callers take turns on the open ones, and one that times out learns the cause", async () => {
  await limit(1);
  const warn = vi.fn<(message: string) => void>();
  const log = { ...silentLogger, scope: () => ({ ...silentLogger, warn }) };
  await using budget = openBudget("serve", { WEIR_DATABASE_CONNECT_TIMEOUT: "2s" }, log);
  const pools = (["append", "write", "read"] as const).map((name) => budget.open(name));
  expect(await Promise.all(pools.map((db) => show(db, "application_name")))).toEqual([
    "weir log append",
    "weir workers",
    "weir server",
  ]);

  const client = await pools[0]!.pool.connect();
  await expect(pools[1]!.pool.connect()).rejects.toThrow("too many connections");
  expect(warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringMatching(/no free connection slots.*WEIR_DATABASE_CONNECTIONS/),
    expect.anything(),
  );
  await limit(-1);
  await expect.poll(() => show(pools[1]!, "application_name")).toBe("weir workers");
  client.release();
});

test("the pools of searches and of aggregations share one cache of row groups", async () => {
  await using budget = openBudget("server");
  expect(cacheOf(budget.open("read"))).toBe(cacheOf(budget.open("export")));
});

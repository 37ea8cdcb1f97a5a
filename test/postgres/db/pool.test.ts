import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import type pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";

import { Client } from "#postgres-client/client.ts";
import { hasFullDisk } from "#postgres/db/health/disk.ts";
import { classify, POOL_TIMEOUT } from "#postgres/db/errors.ts";
import { createListener } from "#postgres/db/listener.ts";
import { probe, probeWrites } from "#postgres/db/health/probe.ts";
import { onOneConnection, read } from "#postgres/db/read.ts";

import { silentLogger } from "../../support/logger.ts";
import { createProxy, openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const BACKEND = "select pg_backend_pid() as pid";
const endOf = (client: pg.PoolClient): Promise<void> =>
  new Promise((resolve) => void client.once("end", () => resolve()));
const failureOf = (query: Promise<unknown>): Promise<unknown> =>
  query.then(
    () => "none",
    (error: unknown) => error,
  );

test("the pool reconnects after an outage, and logs the loss of idle connections", async () => {
  await using proxy = await createProxy(suite.url);
  const warn = vi.fn<(message: string) => void>();
  await using db = openDatabase(proxy.url, { logger: { ...silentLogger, warn } });
  await db.pool.query("select 1");
  await expect.poll(() => probe(db)).toBeUndefined();

  await proxy.cut();
  await expect.poll(() => warn.mock.calls).toHaveLength(2); // the pool's connection and the probe's
  expect(classify(await failureOf(db.pool.query("select 1")))).toBe("unavailable");
  await expect.poll(async () => (await probe(db))?.text).toMatch(/is unavailable: .*ECONNREFUSED/);

  await proxy.restore();
  await expect.poll(() => probe(db)).toBeUndefined();
  await db.pool.query("select 1");
});

test.each([
  ["a connection", (pool: pg.Pool) => pool.connect()],
  ["a statement", (pool: pg.Pool) => pool.query("set application_name = 'too late'")],
])(
  "a caller that gives up on %s while a new connection is set up leaves that to the next",
  async (_, call) => {
    const [settingUp, goOn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let isSlow = false;
    class SlowClient extends Client {
      override query = (async (...args: [string]) => {
        if (isSlow) settingUp.resolve();
        if (isSlow) await goOn.promise;
        return await super.query(...args);
      }) as pg.Client["query"];
    }
    await using db = openDatabase(suite.url, { poolSize: 1, connectTimeoutMs: 10_000, Client: SlowClient });
    const first = await db.pool.connect();

    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const failure = failureOf(call(db.pool));
    isSlow = true;
    first.release(true);
    await settingUp.promise;
    vi.advanceTimersByTime(10_000);
    vi.useRealTimers();
    expect(await failure).toMatchObject({ message: POOL_TIMEOUT });

    goOn.resolve();
    const { rows } = await db.pool.query("show application_name");
    expect(rows).toEqual([{ application_name: expect.not.stringContaining("too late") }]);
  },
);

test("a write that is refused for lack of space is reported as a full disk, also once the server has stopped", async () => {
  await using proxy = await createProxy(suite.url);
  await using db = openDatabase(proxy.url);
  expect(await probeWrites(db)).toBeUndefined();
  await failureOf(db.pool.query("do $$ begin raise disk_full; end $$"));
  const full = { cause: "DISK_FULL", text: expect.stringContaining("a full disk") as string };
  await expect.poll(() => probeWrites(db)).toEqual(full.text);

  await proxy.cut();
  await expect.poll(() => probe(db)).toMatchObject(full);

  await proxy.restore();
  using _later = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 10_000);
  await expect.poll(() => hasFullDisk(db.probes)).toBe(false);
});

test("a disk that was full long ago is not blamed for an outage", async () => {
  await using proxy = await createProxy(suite.url);
  await using db = openDatabase(proxy.url);
  await failureOf(db.pool.query("do $$ begin raise disk_full; end $$"));
  using _later = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 600_000);
  await expect.poll(() => probe(db)).toBeUndefined();
  await proxy.cut();
  expect(await probe(db)).toMatchObject({ cause: "UNAVAILABLE" });
});

test("a checked-out connection that breaks fails its next statement and nothing else", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const client = await db.pool.connect();
  const { rows } = await client.query<{ pid: number }>(BACKEND);
  const ended = endOf(client);
  await suite.db.pool.query("select pg_terminate_backend($1)", [rows[0]!.pid]);
  await ended;
  expect(classify(await failureOf(client.query("select 1")))).toBe("unavailable");
  client.release(true);
  await db.pool.query("select 1");
});

test("the probe fails if the database rejects new connections, even though its own connection works", async () => {
  const role = `guest_${randomUUID().slice(0, 8)}`;
  const asSuperuser = (statement: string): Promise<unknown> => suite.db.pool.query(statement);
  await asSuperuser(`create role ${role} login password 'old' connection limit 1`);
  try {
    const url = Object.assign(new URL(suite.url), { username: role, password: "old" });
    await using db = openDatabase(url.href);
    await expect.poll(() => db.probes.query("select 1")).toBeDefined();
    await expect.poll(async () => (await probe(db))?.text).toMatch(/too many connections for role/);
    await asSuperuser(`alter role ${role} connection limit 2 password 'new'`);
    await expect.poll(async () => (await probe(db))?.text).toMatch(/password authentication failed$/);
    await asSuperuser(`alter role ${role} password 'old'`);
    await expect.poll(() => probe(db)).toBeUndefined();
  } finally {
    await asSuperuser(`drop role ${role}`);
  }
});

test("a busy connection is replaced after five minutes, including the probe connection", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  try {
    await using db = openDatabase(suite.url);
    const backends = async (): Promise<unknown[]> => {
      const queries = [db.pool, db.probes].map((pool) => pool.query<{ pid: number }>(BACKEND));
      return (await Promise.all(queries)).map(({ rows }) => rows[0]!.pid);
    };
    const before = await backends();
    for (let seconds = 0; seconds < 280; seconds += 20) {
      vi.advanceTimersByTime(20_000);
      expect(await backends()).toEqual(before);
    }
    vi.advanceTimersByTime(20_000);
    for (const pid of await backends()) expect(before).not.toContain(pid);
  } finally {
    vi.useRealTimers();
  }
});

test("the server enforces the timeouts for statements and idle transactions", async () => {
  await using db = openDatabase(suite.url, { statementTimeoutMs: 200 });
  expect(await failureOf(db.pool.query("select pg_sleep(60)"))).toMatchObject({ code: "57014" });
  const client = await db.pool.connect();
  const ended = endOf(client);
  await client.query("begin");
  await ended;
  client.release(true);
});

test("an aborted read ends even if the server gets the cancellation before the statement", async () => {
  await using db = openDatabase(suite.url, { statementTimeoutMs: 600_000 });
  await onOneConnection(db, async (one) => {
    const { stream } = one.borrowed!.client.connection;
    const caller = new AbortController();
    stream.cork();
    const reading = read(one, { text: "select pg_sleep(600)" }, caller.signal);
    caller.abort(new Error("The caller has left."));
    // This queues behind the cancellation.
    await expect.poll(() => db.probes.query("select")).toBeDefined();
    stream.uncork();
    await expect(reading).rejects.toThrow("The caller has left.");
  });
});

test("a read that is aborted while it waits for a connection leaves that connection open", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const statement = { text: "select pg_backend_pid()" };
  const before = await read(db, statement);
  const caller = new AbortController();
  const reading = read(db, statement, caller.signal);
  caller.abort(new Error("The caller has left."));
  await expect(reading).rejects.toThrow("The caller has left.");
  expect(await read(db, statement)).toEqual(before);
});

test("a read-only database rejects writes on every connection", async () => {
  await using db = openDatabase(suite.url, { readOnly: true, poolSize: 2 });
  const writes = [1, 2].map(() => failureOf(db.pool.query("create table public.never ()")));
  for (const failure of await Promise.all(writes)) expect(failure).toMatchObject({ code: "25006" });
});

test("disposing is idempotent, and later queries fail", async () => {
  const db = openDatabase(suite.url);
  await db.pool.query("select 1");
  await Promise.all([db[Symbol.asyncDispose](), db[Symbol.asyncDispose]()]);
  expect(await failureOf(db.pool.query("select 1"))).toBeInstanceOf(Error);
});

test("listeners share one connection, hear only their own channel, and all resume after it is lost", async () => {
  const listen = (channel: string) => {
    const heard: (string | undefined)[] = [];
    const onNotify = (payload?: string): void => void heard.push(payload);
    const listener = suite.db.listener.on(channel, onNotify);
    listener.open();
    return { heard, [Symbol.dispose]: () => listener.close() };
  };
  const listening =
    "from pg_stat_activity where datname = current_database() and application_name = 'weir listener'";
  const connections = async (): Promise<unknown> =>
    (await suite.db.pool.query(`select ${listening}`)).rowCount;
  {
    using first = listen("first");
    using second = listen("second");
    await expect.poll(() => second.heard).toEqual([undefined]);
    expect(await connections()).toBe(1);

    await suite.db.pool.query(`select pg_terminate_backend(pid) ${listening}`);
    await expect.poll(() => second.heard).toEqual([undefined, undefined]);
    await suite.db.pool.query("notify first, 'a'; notify second, 'b'");
    await expect.poll(() => second.heard).toEqual([undefined, undefined, "b"]);
    expect(first.heard).toEqual([undefined, undefined, "a"]);

    first[Symbol.dispose]();
    await suite.db.pool.query("notify first, 'c'; notify second, 'd'");
    await expect.poll(() => second.heard.at(-1)).toBe("d");
    expect(first.heard).toHaveLength(3);
  }
  await expect.poll(connections).toBe(0);
});

test.concurrent(
  "the probe times out on a server that accepts connections but never responds",
  { tags: "slow" },
  async ({ expect }) => {
    const server = createServer(() => {}).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address() as { port: number };
    await using db = openDatabase(`postgres://weir:weir@127.0.0.1:${port}/weir`, { connectTimeoutMs: 300 });
    expect((await probe(db))?.text).toMatch(/is unavailable: .*timeout/);
    expect(classify(await failureOf(db.pool.query("select 1")))).toBe("unavailable");
    server.close();
  },
);

test.concurrent("the client times out if the server stops responding during a statement", async ({
  expect,
}) => {
  await using proxy = await createProxy(suite.url);
  await using db = openDatabase(proxy.url, { statementTimeoutMs: 200 });
  await db.pool.query("select 1");
  proxy.silence();
  const failure = await failureOf(db.pool.query("select 2"));
  expect(failure).toMatchObject({ message: "Query read timeout" });
  expect(classify(failure)).toBe("unavailable");
});

test.concurrent("an exhausted pool is unavailable to callers, but does not fail the probe", async ({
  expect,
}) => {
  await using db = openDatabase(suite.url, { poolSize: 1, connectTimeoutMs: 1_000 });
  // The timeout also applies to opening the connection.
  const client = await vi.waitFor(() => db.pool.connect(), { timeout: 30_000 });
  expect(classify(await failureOf(db.pool.query("select 1")))).toBe("unavailable");
  expect(db.countConnections()).toEqual({ idle: 0, used: 1, waiting: 0 });
  await expect.poll(() => probe(db)).toBeUndefined();
  client.release();
  expect(db.countConnections()).toEqual({ idle: 1, used: 0, waiting: 0 });
});

test.concurrent(
  "a listener replaces a connection that has gone silent",
  { tags: "slow" },
  async ({ expect }) => {
    await using proxy = await createProxy(suite.url);
    const heard: (string | undefined)[] = [];
    const listener = createListener(proxy.url, silentLogger, { pingMs: 50 }).on("news", (payload) =>
      heard.push(payload),
    );
    listener.open();
    using _closing = { [Symbol.dispose]: () => listener.close() };
    await expect.poll(() => heard).toEqual([undefined]);

    proxy.silence();
    await proxy.restore();
    await expect.poll(() => heard.length, { timeout: 25_000 }).toBeGreaterThan(1);
    await suite.db.pool.query("notify news, 'a'");
    await expect.poll(() => heard).toContain("a");
  },
);

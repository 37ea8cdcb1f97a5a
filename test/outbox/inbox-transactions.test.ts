import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnProxy } from "drizzle-orm/pg-proxy";
import pg from "pg";
import postgres from "postgres";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";

import { createInbox, type Inbox, markHandled } from "../../sdk/outbox.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";

// The rules of the inbox's transaction. test/sdk/scenarios/ has the conformance suite for all libraries.

const EVENT = { source: "/shop", id: "it's $1?", time: "2026-11-01T00:30:00.123456Z", extensions: {} };
const BILL = "insert into invoices values ('a')";
const name = "billing";

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
    create table invoices (id text); grant select, insert on invoices to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from invoices; delete from weir.handled; delete from weir.outbox"));

type Work<Tx> = (transaction: Parameters<Parameters<Inbox<Tx>["run"]>[1]>[0]) => unknown;

function run<Tx>(
  inbox: Inbox<Tx>,
  work: Work<Tx>,
  signal = new AbortController().signal,
  options = {},
): Promise<void> {
  return inbox.run(
    { events: [EVENT], options, signal, maxLeaseMs: 60_000 },
    async (open) => void (await work(open)),
  );
}

/** The numbers of invoices, marks and recorded events. */
async function committed(): Promise<number[]> {
  const count = (table: string) => `(select count(*)::int from ${table})`;
  const text = `select array[${["invoices", "weir.handled", "weir.outbox"].map(count).join()}] as counts`;
  return (await shop.owner.query(text)).rows[0].counts;
}

function createPool(max: number): pg.Pool {
  const pool = new pg.Pool({ connectionString: shop.appUrl, max, connectionTimeoutMillis: 60_000 });
  onTestFinished(() => pool.end());
  return pool;
}

it.each<[string, Work<pg.PoolClient>, object]>([
  [
    "a query that follows one that it did not await",
    ({ tx }) =>
      void tx
        .query(BILL)
        .then(() => tx.query(BILL))
        .catch(() => {}),
    { reason: "TRANSACTION_ENDED" },
  ],
  [
    "a failed query that it did not await",
    ({ tx }) => void tx.query("select 1 / 0").catch(() => {}),
    { reason: "NOT_COMMITTED" },
  ],
  [
    "an invalid event that it did not await",
    ({ record }) => void record({ source: "my shop", type: "t" }),
    { name: "TypeError" },
  ],
  ["its own rollback", ({ tx }) => tx.query("rollback"), { reason: "NOT_COMMITTED" }],
  [
    "its own rollback and a record",
    ({ tx, record }) => tx.query("rollback").then(() => record({ source: "/billing", type: "billed" })),
    { reason: "NOT_COMMITTED" },
  ],
  [
    "its own rollback with a callback, and an insert",
    ({ tx }) => new Promise((resolve) => tx.query("select 1; abort", resolve)).then(() => tx.query(BILL)),
    { reason: "NOT_COMMITTED" },
  ],
])("fails a handler that returns after %s", async (_, work, error) => {
  await expect(run(createInbox(shop.app, { name }), work)).rejects.toMatchObject(error);
  expect(await committed()).toEqual([0, 0, 0]);
});

it("warns of a handler that commits by itself, and rejects its event if it then fails", async () => {
  const [inbox, logger] = [createInbox(createPool(2), { name }), { warn: vi.fn<() => void>(), error() {} }];
  await run(inbox, async ({ tx }) => (await tx.query("commit"), tx.release()), undefined, { logger });
  expect(logger.warn.mock.calls).toEqual([[expect.stringContaining("Remove its BEGIN and COMMIT")]]);
  for (const text of ["commit; select 1 / 0", "commit; begin; select 1 / 0"]) {
    await shop.owner.query("delete from weir.handled");
    await expect(run(inbox, ({ tx }) => tx.query(text))).rejects.toMatchObject({
      name: "RejectDelivery",
      message: expect.stringContaining("delete the event's row"),
    });
  }
});

it("logs a query that comes after the commit, without ending the process", async () => {
  const logger = { warn() {}, error: vi.fn<() => void>() };
  let late!: Parameters<Work<pg.PoolClient>>[0];
  await run(createInbox(shop.app, { name }), (open) => (late = open), undefined, { logger });
  void late.tx.query(BILL);
  void late.record({ source: "/billing", type: "billed" });
  expect(await new Promise((resolve) => late.tx.query(BILL, resolve))).toMatchObject({
    reason: "TRANSACTION_ENDED",
  });
  expect([logger.error.mock.calls.length, await committed()]).toEqual([3, [0, 1, 0]]);
});

it(
  "shares its marks with markHandled, and waits only briefly for another transaction's",
  { tags: "slow" },
  async () => {
    const [inbox, work] = [createInbox(shop.app, { name }), vi.fn<() => void>()];
    using frozen = await begin(shop.app);
    await markHandled(frozen, name, EVENT);
    await expect(run(inbox, work)).rejects.toMatchObject({ name: "InboxError", reason: "EVENT_LOCKED" });
    await frozen.query("commit");
    await run(inbox, work);
    expect(work).not.toHaveBeenCalled();
  },
);

it("limits the transaction of a process that freezes, and keeps the application's lower limits", async () => {
  const pool = createPool(1);
  await pool.query("set statement_timeout = '30s'; set lock_timeout = '1min'");
  const settings = ["idle_in_transaction_session_timeout", "statement_timeout", "lock_timeout"];
  const read = async (client: pg.Pool | pg.PoolClient) =>
    (await client.query("select array(select current_setting(unnest($1::text[]))) as all", [settings]))
      .rows[0].all;
  await run(createInbox(pool, { name }), async ({ tx }) =>
    expect(await read(tx)).toEqual(["65s", "30s", "1min"]),
  );
  expect(await read(pool)).toEqual(["0", "30s", "1min"]);
});

it.each([EVENT.time, undefined, "2026-11-01T23:30:00.1234567+23:00"])(
  "knows an event with the time %s whether it was marked alone or in a batch",
  async (time) => {
    const inbox = createInbox(shop.app, { name });
    async function newAmong(...ids: string[]): Promise<string[]> {
      const events = ids.map((id) => ({ source: "/shop", id, ...(time && { time }), extensions: {} }));
      const call = { events, options: {}, signal: new AbortController().signal, maxLeaseMs: 60_000 };
      const handled: string[] = [];
      await inbox.run(call, async ({ positions }) => void handled.push(...positions.map((at) => ids[at]!)));
      return handled;
    }
    expect([await newAmong("a"), await newAmong("a", "b"), await newAmong("b")]).toEqual([["a"], ["b"], []]);
  },
);

it("takes four round trips besides the handler's", async () => {
  const pool = createPool(1);
  const client = await pool.connect();
  const query = vi.spyOn(client, "query");
  client.release();
  await run(createInbox(pool, { name }), ({ tx }) => tx.query("savepoint s; rollback to s"));
  expect(query).toHaveBeenCalledTimes(5);
});

it("does not probe a pg pool that only slow handlers use", async () => {
  const pool = createPool(3);
  const [inbox, connect] = [createInbox(pool, { name }), vi.spyOn(pool, "connect")];
  const resumed = Promise.withResolvers<void>();
  const handle = vi.fn<() => unknown>(() => resumed.promise);
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const calls = [runInbox(inbox, handle), runInbox(inbox, handle)];
  await vi.waitUntil(() => handle.mock.calls.length === 2, { timeout: 30_000 });
  await vi.advanceTimersByTimeAsync(3_000);
  resumed.resolve();
  await Promise.all(calls);
  expect(connect).toHaveBeenCalledTimes(2);
});

it("names a wait for a connection that does not end, and calls nothing once it does", async () => {
  const [pool, work] = [createPool(1), vi.fn<() => void>()];
  const taken = await pool.connect();
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const waiting = run(createInbox(pool, { name }), work).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(11_000);
  vi.useRealTimers();
  expect(await waiting).toMatchObject({ name: "InboxError", reason: "CONNECTION_TIMEOUT" });
  taken.release();
  await pool.query("select 1");
  expect([work.mock.calls, await committed()]).toEqual([[], [0, 0, 0]]);
});

it("warns once of a pg pool without a connection timeout", async () => {
  const logger = { warn: vi.fn<() => void>(), error() {} };
  for (const db of [shop.app, drizzle(shop.app)])
    await run(createInbox(db, { name }), () => {}, undefined, { logger });
  expect(logger.warn.mock.calls).toEqual([[expect.stringContaining("connectionTimeoutMillis")]]);
});

it("counts a closed connection as the handler's fault if the role is read-only only by default", async () => {
  const sql = postgres(shop.appUrl, { max: 2, connection: { default_transaction_read_only: true } });
  onTestFinished(() => sql.end({ timeout: 5 }));
  const inbox = createInbox<postgres.TransactionSql>((work) => sql.begin("read write", work), { name });
  const error = await run(inbox, ({ tx }) => tx`select pg_terminate_backend(pg_backend_pid())`).catch(
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(Error);
  expect(error).not.toMatchObject({ reason: "DATABASE_ERROR" });
});

it("says how to mend a missing grant", async () => {
  await expect(run(createInbox(shop.other, { name }), () => {})).rejects.toThrow(
    "execute on the function weir.mark_handled",
  );
});

it("marks nothing with a function that begins no transaction", async () => {
  using client = await begin(shop.app);
  await client.query("commit");
  await expect(
    run(
      createInbox((work) => work(client), { name }),
      () => {},
    ),
  ).rejects.toMatchObject({
    cause: { message: expect.stringContaining("has not begun a transaction") },
  });
  expect(await committed()).toEqual([0, 0, 0]);
});

it.each([
  ["one connection", () => new pg.Client(), { name }, "needs a pool"],
  ["Drizzle on one connection", () => drizzle(new pg.Client()), { name }, "needs a pool"],
  ["postgres.js", () => postgres(), { name }, "sql.begin(run)"],
  [
    "Drizzle without transactions",
    () => drizzleOnProxy(async () => ({ rows: [] })),
    { name },
    "drizzle-orm/pg-proxy",
  ],
  ["MikroORM's em", () => ({ getTransactionContext() {} }), { name }, /MikroORM.*transaction function/],
  [
    "Sequelize",
    () => ({ getQueryInterface() {}, transaction() {} }),
    { name },
    /Sequelize.*transaction function/,
  ],
  ["Sequelize's transaction", () => ({ afterCommit() {}, rollback() {} }), { name }, "Sequelize"],
  ["a URL", () => "postgres://", { name }, "takes a pg pool"],
  ["an object that is not a pool", () => () => {}, { name, pool: {} }, "must be the pg pool"],
  ["another client's pool", () => drizzle(new pg.Pool()), { name, pool: new pg.Pool() }, "is not the pool"],
  ["a name without its object", () => shop.app, name, '{ name: "billing" }'],
])("createInbox rejects %s", (_, make, options, message) => {
  expect(() => createInbox(make() as never, options as never)).toThrow(message);
});

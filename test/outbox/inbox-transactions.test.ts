import { PrismaPg } from "@prisma/adapter-pg";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import { Kysely, PostgresDialect, sql as kyselySql } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";

import { createInbox, type Inbox, markHandled } from "../../sdk/outbox.ts";
import { type Application, begin, createApplication } from "./application.ts";
import { generatePrismaClient } from "./libraries.ts";

// The inbox's transaction with each library. test/sdk/scenarios/ has what a consumer makes of its results.

const EVENT = { source: "/shop", id: "it's $1?", time: "2026-11-01T00:30:00.123456Z", extensions: {} };
const BILL = "insert into invoices values ('a')";
const invoices = pgTable("invoices", { id: text() });
const name = "billing";
const never = new Promise<never>(() => {});

interface Library<Tx> {
  readonly inbox: Inbox<Tx>;
  query(tx: Tx, text: string): PromiseLike<unknown>;
  close(): Promise<unknown>;
}
const library = <Tx>(made: Library<Tx>) => made as Library<unknown>;

const LIBRARIES: Record<string, (connectionString: string) => Library<unknown>> = {
  pg(connectionString) {
    const pool = new pg.Pool({ connectionString });
    return library({
      inbox: createInbox(pool, { name }),
      query: (tx, text) => tx.query(text),
      close: () => pool.end(),
    });
  },
  Drizzle(url) {
    const db = drizzle(url);
    return library({
      inbox: createInbox(db, { name }),
      query: (tx, text) => tx.execute(sql.raw(text)),
      close: () => db.$client.end(),
    });
  },
  Prisma(connectionString) {
    const prisma = new (generatePrismaClient())({ adapter: new PrismaPg({ connectionString }) });
    return library({
      inbox: createInbox(prisma, { name }) as Inbox<typeof prisma>,
      query: (tx, text) => tx.$executeRawUnsafe(text),
      close: () => prisma.$disconnect(),
    });
  },
  Kysely(connectionString) {
    // Kysely keeps its pool to itself, so the guide asks for these listeners.
    const pool = new pg.Pool({ connectionString }).on("error", () => {});
    pool.on("connect", (client) => client.on("error", () => {}));
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
    return library({
      inbox: createInbox(db, { name }),
      query: (tx, text) => kyselySql.raw(text).execute(tx),
      close: () => db.destroy(),
    });
  },
  "a function of postgres.js"(url) {
    const db = postgres(url, { onnotice() {} });
    return library({
      inbox: createInbox<postgres.TransactionSql>((run) => db.begin(run), { name }),
      query: (tx, text) => tx.unsafe(text),
      close: () => db.end({ timeout: 0 }),
    });
  },
};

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

async function sessions(condition: string, column = "pid"): Promise<number> {
  const text = `select ${column} from pg_stat_activity where usename = $1 and ${condition}`;
  return (await shop.superuser.query(text, [shop.appRole])).rowCount!;
}

function createPool(max: number): pg.Pool {
  const pool = new pg.Pool({ connectionString: shop.appUrl, max });
  onTestFinished(() => pool.end());
  return pool;
}

describe.each(Object.entries(LIBRARIES))("with %s", (_, connect) => {
  let db: Library<unknown>;
  beforeAll(() => void (db = connect(shop.appUrl)));
  afterAll(() => db.close());

  const bill: Work<unknown> = async ({ tx, record }) => {
    await db.query(tx, BILL);
    await record({ source: "/billing", type: "billed" });
  };

  it("commits the work once, and nothing of a call that fails", async () => {
    const failing = run(db.inbox, (open) =>
      Promise.resolve(bill(open)).then(() => Promise.reject(new Error("no"))),
    );
    await expect(failing).rejects.toThrow("no");
    const caught = run(db.inbox, async (open) => {
      await bill(open);
      await db.query(open.tx, "select 1 / 0").then(undefined, () => {});
    });
    await expect(caught).rejects.toThrow(/rolled back|division by zero/);
    expect(await committed()).toEqual([0, 0, 0]);
    for (let round = 0; round < 2; round++) await run(db.inbox, bill);
    expect(await committed()).toEqual([1, 1, 1]);
  });

  it("frees the mark of an abandoned handler, which can write nothing afterwards", async () => {
    const abandon = new AbortController();
    const stale = Promise.withResolvers<Parameters<Work<unknown>>[0]>();
    const hanging = run(
      db.inbox,
      (open) => Promise.resolve(bill(open)).then(() => (stale.resolve(open), never)),
      abandon.signal,
    );
    const { tx, record } = await stale.promise;
    abandon.abort(new Error("too late"));
    await expect(hanging).rejects.toThrow("too late");
    await run(db.inbox, async (open) => {
      await expect(async () => await db.query(tx, BILL)).rejects.toThrow(Error);
      await expect(record({ source: "/billing", type: "billed" })).rejects.toMatchObject({
        reason: "TRANSACTION_ENDED",
      });
      await bill(open);
    });
    expect(await committed()).toEqual([1, 1, 1]);
  });

  it("frees the mark of a handler that gives up on a statement", { tags: "slow" }, async () => {
    const failing = run(db.inbox, async ({ tx }) => {
      db.query(tx, "select pg_sleep(3600)::text").then(undefined, () => {});
      await expect.poll(() => sessions("wait_event = 'PgSleep'")).toBe(1);
      throw new Error("timed out");
    });
    await expect(failing).rejects.toThrow("timed out");
    await expect.poll(() => sessions("backend_xid is not null")).toBe(0);
    await run(db.inbox, bill);
    expect(await committed()).toEqual([1, 1, 1]);
  });
});

it.each(["pg", "Drizzle", "Prisma", "Kysely"])(
  "with %s, a closed connection fails only its call",
  async (kind) => {
    const db = LIBRARIES[kind]!(shop.appUrl);
    onTestFinished(async () => void (await db.close()));
    async function closeAll(): Promise<void> {
      await sessions("true", "pg_terminate_backend(pid)");
      await expect.poll(() => sessions("true")).toBe(0);
    }
    await expect(run(db.inbox, closeAll)).rejects.toThrow(Error);
    await run(db.inbox, ({ tx }) => db.query(tx, BILL));
    await closeAll();
    expect(await committed()).toEqual([1, 1, 0]);
  },
);

it("stops what an abandoned handler has made from Drizzle's tx", async () => {
  const inbox = createInbox(drizzle(createPool(1)), { name });
  let late: (() => Promise<unknown>)[] = [];
  const failing = run(inbox, async ({ tx }) => {
    const prepared = tx.insert(invoices).values({ id: "prepared" }).prepare("");
    const savepoint = await tx.transaction(async (nested) => nested);
    late = [() => prepared.execute(), async () => await savepoint.insert(invoices).values({ id: "nested" })];
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  await run(inbox, async () => {
    for (const write of late)
      await expect(write()).rejects.toMatchObject({ cause: { reason: "TRANSACTION_ENDED" } });
  });
  expect(await committed()).toEqual([0, 1, 0]);
});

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
])("fails a handler that returns after %s", async (_, work, error) => {
  await expect(run(createInbox(shop.app, { name }), work)).rejects.toMatchObject(error);
  expect(await committed()).toEqual([0, 0, 0]);
});

it("warns of a handler that commits by itself, and rejects its event if it then fails", async () => {
  const [inbox, logger] = [createInbox(shop.app, { name }), { warn: vi.fn<() => void>(), error() {} }];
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

it("takes four round trips besides the handler's", async () => {
  const pool = createPool(1);
  const client = await pool.connect();
  const query = vi.spyOn(client, "query");
  client.release();
  await run(createInbox(pool, { name }), () => {});
  expect(query).toHaveBeenCalledTimes(4);
});

it("leaves a connection for handlers that also query the pool", async () => {
  const pool = createPool(3);
  const inboxes = ["a", "b", "c", "d"].map((each) => createInbox(pool, { name: each }));
  await Promise.all(inboxes.map((inbox) => run(inbox, () => pool.query("select 1"))));
  expect(await committed()).toEqual([0, 4, 0]);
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
  ["a URL", () => "postgres://", { name }, "takes a pg pool"],
  ["a name without its object", () => shop.app, name, '{ name: "billing" }'],
])("createInbox rejects %s", (_, make, options, message) => {
  expect(() => createInbox(make() as never, options as never)).toThrow(message);
});

import { context, createTraceState, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { drizzle } from "drizzle-orm/node-postgres";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";

import { formatEventName } from "#core/event-name.ts";

import { inTransaction } from "../../examples/shop/database.ts";
import { type ReceivedEvent } from "../../sdk/cloudevents/received-event.ts";
import { callHandler } from "../../sdk/deliveries/call.ts";
import { PostponeDelivery } from "../../sdk/deliveries/errors.ts";
import { toSingleHandler } from "../../sdk/deliveries/handler.ts";
import { type Task } from "../../sdk/deliveries/task.ts";
import {
  createOutbox,
  markAllHandled,
  markHandled,
  type OutboxEvent,
  type PgTransaction,
  recordEventStatement,
  type Transaction,
} from "../../sdk/outbox.ts";
import { createTestOutbox, runBatchHandler, runHandler, signWebhook } from "../../sdk/testing.ts";
import { verifyWebhook } from "../../sdk/webhook.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { LIBRARIES, type Library } from "./libraries.ts";

const DATA = Uint8Array.from([0, 255, 39, 92, 0xc3]);
const EVENT: OutboxEvent = {
  type: "order.placed",
  source: "/shop",
  id: "it's $1",
  subject: "grün",
  time: "2026-11-01T10:30:00.123456+01:00",
  datacontenttype: "application/octet-stream",
  dataschema: "urn:order",
  data: DATA,
  idempotencyKey: "order-1",
  extensions: { n: 7, ok: true, at: new Date(0), raw: Uint8Array.of(1) },
};
const ROW = {
  id: "it's $1",
  subject: "grün",
  micros: "1793525400.123456",
  datacontenttype: "application/octet-stream",
  extensions: {
    n: "7",
    ok: "true",
    at: "1970-01-01T00:00:00Z",
    raw: "AQ==",
    dataschema: "urn:order",
    weiridempotencykey: "order-1",
  },
  data: Buffer.from(DATA),
};
const RECEIVED = { source: "/shop", id: "it's $1?", time: "2026-11-01T00:30:00.123456Z", extensions: {} };

const outbox = createOutbox({ limits: { timeBehindMs: Infinity, timeAheadMs: Infinity } });

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.outbox"));

async function pending(): Promise<Record<string, unknown>[]> {
  const columns = "id, subject, extract(epoch from occurred_at) as micros, datacontenttype, extensions, data";
  return (await shop.owner.query(`select ${columns} from weir.outbox order by seq`)).rows;
}

describe.each(Object.entries(LIBRARIES))("with %s", (consumer, connect) => {
  let library: Library;
  beforeAll(async () => void (library = await connect(shop.appUrl)));
  afterAll(() => library.close());

  it("commits and rolls back with the transaction", async () => {
    const undone = library.transaction(async (tx) => {
      await outbox.record(tx, { ...EVENT, id: "undone" });
      throw new Error("Roll back");
    });
    await expect(undone).rejects.toThrow("Roll back");
    const name = await library.transaction(async (tx) => {
      await outbox.record(tx, { type: "t", source: "/shop" });
      return outbox.record(tx, EVENT);
    });
    expect(name).toBe(formatEventName("/shop", "it's $1"));
    expect(await pending()).toMatchObject([{ subject: null, data: null }, ROW]);
  });

  it("records one event or many with an outbox, unless the transaction rolls back", async () => {
    const undone = library.transaction(async (tx) => {
      await outbox.recordAll(tx, [EVENT]);
      throw new Error("Roll back");
    });
    await expect(undone).rejects.toThrow("Roll back");
    const bare = { type: "t", source: "/shop" };
    const names = await library.transaction(async (tx) => [
      await outbox.record(tx, EVENT),
      ...(await outbox.recordAll(tx, [])),
      ...(await outbox.recordAll(tx, [bare, EVENT, { ...bare, data: "" }])),
    ]);
    const rows = await pending();
    expect(rows).toMatchObject([ROW, { subject: null, data: null }, ROW, { data: Buffer.alloc(0) }]);
    expect(names).toEqual(rows.map(({ id }) => formatEventName("/shop", id as string)));
  });

  it("marks an event as handled, unless the transaction rolls back", async () => {
    const undone = library.transaction(async (tx) => {
      await markHandled(tx, consumer, RECEIVED);
      throw new Error("Roll back");
    });
    await expect(undone).rejects.toThrow("Roll back");
    for (const [time, isFirst] of [
      [RECEIVED.time, true],
      ["2026-11-01T23:30:00.123456+23:00", false],
      ["2026-11-01T00:30:00.123457Z", true],
      [undefined, true],
      [undefined, false],
    ] as const)
      expect(await library.transaction((tx) => markHandled(tx, consumer, { ...RECEIVED, time }))).toBe(
        isFirst,
      );
  });

  it("rejects a delivery at once if its handler returns an error, unless its mark has rolled back", async () => {
    const error = new Error("No stock");
    let calls = 0;
    const handler = toSingleHandler((event: ReceivedEvent) => {
      calls += 1;
      const ending = library.transaction(async (tx) => {
        await markHandled(tx, consumer, event);
        if (event.id === "rolls back") throw error;
        return error;
      });
      return ending.catch(() => error);
    });
    async function handle(id: string): Promise<unknown[]> {
      const task = { pulled: { attempt: 1 }, takeEvent: () => ({ ...RECEIVED, id }) } as unknown as Task;
      const { failed, rest } = await callHandler([task], {
        handler,
        inbox: undefined,
        maxLeaseMs: 60_000,
        client: {},
      });
      expect(rest).toEqual({ kind: "threw", error });
      return [...failed.values()];
    }
    expect(await handle("commits")).toMatchObject([
      { name: "RejectDelivery", message: expect.stringContaining("committed its mark"), cause: error },
    ]);
    expect(await handle("rolls back")).toEqual([]);
    expect(calls).toBe(consumer.includes("postgres.js") ? 4 : 2);
  });

  it("marks a batch, and returns each new event once, in the given order", async () => {
    const [old, b, a] = ["old", 'b"$1?', "a"].map((id) => ({ ...RECEIVED, id }));
    const timeless = { ...a!, time: undefined };
    const events = [b!, old!, timeless, a!, { ...b!, time: "2026-11-01T23:30:00.123456+23:00" }, timeless];
    await library.transaction(async (tx) => {
      await markHandled(tx, consumer, old!);
      expect(await markAllHandled(tx, consumer, events)).toEqual([b, timeless, a]);
      expect(await markAllHandled(tx, consumer, events)).toEqual([]);
      expect(await markAllHandled(tx, consumer, [])).toEqual([]);
    });
  });

  it("takes a proxy of the pool that reads from the current transaction, and rejects it outside one", async () => {
    const pool = library.pools[0] as Transaction;
    let current = pool;
    // @nestjs-cls/transactional makes its transaction proxy in this way.
    const proxy = new Proxy(pool, {
      get(_, name) {
        const member: unknown = Reflect.get(current, name);
        return typeof member === "function" ? member.bind(current) : member;
      },
    });
    await expect(outbox.record(proxy, EVENT)).rejects.toThrow("not a pool");
    const undone = library.transaction(async (tx) => {
      current = tx;
      await outbox.record(proxy, { ...EVENT, id: "undone" });
      throw new Error("Roll back");
    });
    await expect(undone).rejects.toThrow("Roll back");
    await library.transaction((tx) => {
      current = tx;
      return outbox.record(proxy, EVENT);
    });
    expect(await pending()).toMatchObject([ROW]);
  });

  it("rejects the pool, also while a transaction is open", async () => {
    await library.transaction(async () => {
      for (const pool of library.pools)
        await expect(outbox.record(pool as Transaction, EVENT)).rejects.toThrow("not a pool");
    });
    expect(await pending()).toEqual([]);
  });
});

it("records many events in their order, and none if one is invalid", async () => {
  const events = Array.from({ length: 500 }, (_, n) => ({
    type: "t",
    source: "/shop",
    subject: `${500 - n}`,
  }));
  const invalid = { type: "t", source: "my shop" };
  await inTransaction(shop.app, async (tx) => {
    await expect(createOutbox().record(tx, invalid)).rejects.toThrow("source");
    await expect(createOutbox().recordAll(tx, [...events, invalid])).rejects.toThrow("events[500]: ");
    await createOutbox().recordAll(tx, events);
  });
  expect(await pending()).toMatchObject(events.map(({ subject }) => ({ subject })));
});

describe("the example shop's transaction", () => {
  it("fails if its work has caught the error of a statement", async () => {
    const caught = inTransaction(shop.app, (tx) => tx.query("select 1 / 0").catch(() => {}));
    await expect(caught).rejects.toThrow("rolled back");
  });

  it("fails without ending the process if PostgreSQL closes its connection", async () => {
    const closed = inTransaction(shop.app, async (tx) => {
      const ended = new Promise((resolve) => void tx.once("end", () => resolve(undefined)));
      await tx.query("set local idle_in_transaction_session_timeout = 1");
      await ended;
    });
    await expect(closed).rejects.toThrow("not queryable");
    expect(await inTransaction(shop.app, async () => "next")).toBe("next");
  });
});

it("records an object as application/json, as publishing it does", async () => {
  await shop.app.query(recordEventStatement({ type: "t", source: "/shop", data: { total: 1 } }));
  expect(await pending()).toMatchObject([{ datacontenttype: "application/json" }]);
});

it("offers the statement to other drivers, and tells empty data from none", async () => {
  for (const data of [undefined, ""])
    await shop.app.query(recordEventStatement({ type: "t", source: "/shop", data }));
  expect(await pending()).toMatchObject([
    { id: expect.stringMatching(/^[0-9a-f-]{36}$/), data: null },
    { data: Buffer.alloc(0) },
  ]);
});

it("rejects an unknown library", async () => {
  // @ts-expect-error -- It is not a transaction.
  await expect(outbox.record({}, EVENT)).rejects.toThrow("run recordEventStatement");
  expect(await pending()).toEqual([]);
});

it.each([
  ["a pool", "billing", RECEIVED, "markHandled needs a transaction, not a pool"],
  ["a missing name", RECEIVED, undefined, "the name of the consumer"],
  ["a template's result", "billing", { webhookId: "msg_1", data: RECEIVED }, "template's result"],
  ["a Date", "billing", { ...RECEIVED, time: new Date() }, "RFC 3339 text"],
])("markHandled rejects %s", async (_, consumer, event, message) => {
  await expect(markHandled(shop.app, consumer as never, event as never)).rejects.toMatchObject({
    name: "TypeError",
    message: expect.stringContaining(message),
  });
});

it("markHandled rejects a pg client that is in no transaction", async () => {
  using client = await begin(shop.app);
  await client.query("commit");
  await expect(markHandled(client, "billing", RECEIVED)).rejects.toThrow("Run BEGIN");
});

it("markHandled marks nothing outside a transaction, whatever the object looks like", async () => {
  using client = await begin(shop.app);
  // The client still reports an open transaction when markHandled is called.
  const committed = client.query("commit");
  const wrappers = [shop.app, client].map((target) => ({
    query: (text: string, values: unknown[]) => target.query(text, values),
  }));
  for (const tx of [client, ...wrappers])
    await expect(markHandled(tx, "careless", RECEIVED)).rejects.toThrow(TypeError);
  for (const tx of wrappers)
    await expect(markAllHandled(tx, "careless", [RECEIVED])).rejects.toThrow("Run BEGIN");
  await committed;
  expect((await shop.owner.query("select from weir.handled where consumer = 'careless'")).rowCount).toBe(0);
});

it("markAllHandled does not deadlock on batches in opposite orders", async () => {
  const events = ["a", "b", "c"].map((id) => ({ ...RECEIVED, id }));
  // Holding the middle event stops both batches halfway.
  using blocker = await begin(shop.app);
  await markHandled(blocker, "overlapping", events[1]!);
  const marked = Promise.all(
    [events, events.toReversed()].map((batch) =>
      inTransaction(shop.app, (tx) => markAllHandled(tx, "overlapping", batch)),
    ),
  );
  const waiters =
    "select from pg_stat_activity where datname = current_database() and pg_blocking_pids(pid) <> '{}'";
  await expect.poll(async () => (await shop.owner.query(waiters)).rowCount).toBe(2);
  await blocker.query("rollback");
  expect((await marked).flat()).toHaveLength(3);
});

it("markHandled refuses a webhook whose id is not signed", async () => {
  const secret = `whsec_${btoa("a secret of thirty-two characters")}`;
  async function mark(format: "binary" | "structured"): Promise<boolean> {
    const request = await signWebhook({ source: "/shop", type: "t", data: 1 }, { secret, format });
    const event = await verifyWebhook(request, { secret, format });
    return await inTransaction(shop.app, (tx) => markHandled(tx, "webhooks", { ...event }));
  }
  await expect(mark("binary")).rejects.toThrow("does not cover the event's id");
  expect(await mark("structured")).toBe(true);
});

it("handlers on one connection both fail if they run at once, and no work commits without its mark", async () => {
  const client = await shop.app.connect();
  onTestFinished(() => client.release());
  const time = new Date();
  const handle = (id: string, work: () => unknown): Promise<unknown> =>
    runHandler(
      (event) =>
        drizzle(client).transaction(async (tx) => {
          if (!(await markHandled(tx, "sharing", event))) return;
          await work();
          await outbox.record(tx, { source: "/shop", type: "t", id });
        }),
      { source: "/shop", type: "t", id, time },
    ).catch(String);
  const both = [
    handle("a", () => client.query("select 1")),
    handle("b", () => Promise.reject(new Error("bad"))),
  ];
  expect(await Promise.all(both)).toEqual(both.map(() => expect.stringContaining("its own connection")));
  for (const id of ["a", "b"]) expect(await handle(id, () => {})).toEqual({ recorded: [] });
  expect(await pending()).toMatchObject([{ id: "a" }, { id: "b" }]);
});

describe("a handler that marks its events itself", () => {
  const later = new PostponeDelivery({ delayMs: 1_000 });
  const time = new Date();
  /** Handles the same two events at each call, and returns the names of their errors. */
  async function handle(handler: Parameters<typeof runBatchHandler>[0]): Promise<string[]> {
    const events = ["a", "b"].map((id) => ({ source: "/shop", type: "t", id, time }));
    const { failures } = await runBatchHandler(handler, events);
    return failures.map(({ index, error }) => `${events[index]!.id} ${(error as Error).name}`);
  }
  const markAll = (consumer: string) =>
    handle((events) => transact((tx) => markAllHandled(tx, consumer, events)));
  const transact = <T>(work: (tx: Transaction) => Promise<T>) => drizzle(shop.app).transaction(work);

  it("has them rejected if it has committed their marks and returned a postponement", async () => {
    const failures = await handle((events) =>
      transact(async (tx) =>
        (await markAllHandled(tx, "returning", events)).length > 0 ? later : undefined,
      ),
    );
    expect(failures).toEqual(["a RejectDelivery", "b RejectDelivery"]);
  });

  it("has an event rejected that it has failed by name in a transaction that commits", async () => {
    const failures = await handle((events, deliveries) =>
      transact(async (tx) => {
        if ((await markAllHandled(tx, "failing", events)).length === 2) deliveries[1]!.fail(new Error("bad"));
      }),
    );
    expect(failures).toEqual(["b RejectDelivery"]);
  });

  it("may give each event a savepoint, and fail one by name that it has rolled back", async () => {
    const failures = await handle((events, deliveries) =>
      drizzle(shop.app).transaction(async (tx) => {
        for (const [index, event] of events.entries())
          await tx
            .transaction(async (savepoint) => {
              if ((await markHandled(savepoint, "savepoints", event)) && event.id === "b")
                throw new Error("bad");
            })
            .catch(deliveries[index]!.fail);
      }),
    );
    expect(failures).toEqual(["b Error"]);
  });

  it("may roll back and return a postponement, although another process then handles the events", async () => {
    const events: ReceivedEvent[] = [];
    await handle(async (batch) => {
      using tx = await begin(shop.app);
      events.push(...structuredClone(await markAllHandled(tx, "careful", batch)));
      await tx.query("rollback");
      return later;
    });
    for (const { source, id, time } of events)
      await shop.app.query("select weir.mark_handled('careful', $1, $2, $3)", [source, id, time]);
    expect(await markAll("careful")).toEqual([]);
  });

  it("may give each event a transaction, of which one throws", async () => {
    const failures = await handle((events) =>
      Promise.allSettled(
        events.map((event) =>
          transact(async (tx) => {
            if ((await markHandled(tx, "separate", event)) && event.id === "b") throw new Error("bad");
          }),
        ),
      ),
    );
    expect(failures).toEqual(["b Error"]);
  });
});

it("an outbox refuses a client on which BEGIN was forgotten", async () => {
  const client = await shop.app.connect();
  onTestFinished(() => client.release());
  const event = { type: "forgotten", source: "/shop" };
  await expect(createOutbox().record(client, event)).rejects.toThrow("Run BEGIN");
  await expect(createOutbox().recordAll(client, [event])).rejects.toThrow("Run BEGIN");
});

it("an outbox records through a wrapper only if PostgreSQL says that a transaction is open", async () => {
  const wrap = (target: PgTransaction) => ({ query: target.query.bind(target) });
  using client = await begin(shop.app);
  await expect(outbox.record(wrap(shop.app), EVENT)).rejects.toThrow("not a pool");
  await expect(outbox.recordAll(wrap(shop.app), [EVENT])).rejects.toThrow("not a pool");
  expect(await outbox.record(wrap(client), EVENT)).toBe(formatEventName("/shop", "it's $1"));
  await outbox.recordAll(wrap(client), []);
  await outbox.recordAll(wrap(client), [EVENT]);
  expect(await pending()).toEqual([]);
  await client.query("commit");
  await expect(outbox.record(wrap(client), EVENT)).rejects.toBeInstanceOf(TypeError);
  expect(await pending()).toMatchObject([ROW, ROW]);
});

it.each([
  [{ execute() {}, rollback() {}, getTransactionContext() {} }, "pass em.getTransactionContext()"],
  [{ rollback() {}, afterCommit() {} }, "sequelize.query(text"],
  [{ query() {}, getQueryInterface() {} }, "sequelize.query(text"],
  [{ execute() {}, rollback() {} }, "does not recognise"],
])("says what to pass instead of an object of MikroORM or Sequelize (%#)", async (tx, advice) => {
  await expect(outbox.record(tx as never, EVENT)).rejects.toThrow(advice);
});

it("gives no other library's advice for an unknown kind of transaction", async () => {
  const lookalikes = ["raw", "execute", "executeQuery", "unsafe"].map((method) => ({ [method]() {} }));
  for (const tx of [undefined, null, "tx", { query: {} }, ...lookalikes])
    await expect(markHandled(tx as never, "billing", RECEIVED)).rejects.toThrow("does not recognise");
});

it("keeps the active trace context, unless the event has its own", async () => {
  const span = {
    traceId: "a".repeat(32),
    spanId: "b".repeat(16),
    traceFlags: 1,
    traceState: createTraceState("k=v"),
  };
  const active = trace.setSpanContext(ROOT_CONTEXT, span);
  context.setGlobalContextManager({
    active: () => active,
    with: (_context, run, self, ...args) => run.call(self, ...args),
    bind: (_context, target) => target,
    enable() {
      return this;
    },
    disable() {
      return this;
    },
  });
  onTestFinished(() => context.disable());
  const extensionsOf = (extensions: OutboxEvent["extensions"]): unknown =>
    JSON.parse(recordEventStatement({ type: "t", source: "/shop", extensions }).values[6]!);
  expect(extensionsOf({})).toEqual({
    traceparent: `00-${span.traceId}-${span.spanId}-01`,
    tracestate: "k=v",
  });
  expect(extensionsOf({ traceparent: "own" })).toEqual({ traceparent: "own" });
  const testOutbox = createTestOutbox();
  for (const extensions of [{}, { traceparent: "own" }]) {
    await testOutbox.record(null, { type: "t", source: "/shop", extensions });
    expect(testOutbox.recorded.at(-1)!.extensions).toEqual(extensionsOf(extensions));
  }
});

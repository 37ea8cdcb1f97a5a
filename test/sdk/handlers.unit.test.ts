import { drizzle, type NodePgDatabase } from "drizzle-orm/node-postgres";
import type { Kysely, Transaction } from "kysely";
import type pg from "pg";
import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";

import { type InboxHandlers, PostponeDelivery, RejectDelivery } from "../../sdk/index.ts";
import { createInbox, markHandled } from "../../sdk/outbox.ts";
import { createTestClient, runBatchHandler, runHandler } from "../../sdk/testing.ts";

const schemas = { placed: z.object({ order: z.string() }), billed: z.object({ total: z.number() }) };
const PLACED = { source: "/shop", type: "placed", id: "1", data: { order: "a" } } as const;
const name = "billing";
const bad = new Error("bad");

test("a handler for each type gets its data, and records events with their cause", async () => {
  const handlers: InboxHandlers<string[], typeof schemas> = {
    async placed({ data }, { tx, record }) {
      tx.push(data.order);
      await record({ source: "/billing", type: "billed", data: { total: 1 } });
    },
  };
  const tx: string[] = [];
  expect(await runHandler(handlers, PLACED, { tx, schemas })).toMatchObject({
    recorded: [{ type: "billed", data: { total: 1 }, extensions: { causationid: "1" } }],
  });
  expect(tx).toEqual(["a"]);
  const other = { source: "/shop", type: "constructor" };
  await expect(runHandler(handlers as never, other)).rejects.toThrow('no handler for the type "constructor"');
  await expect(runHandler({ placed() {}, "*": () => bad }, other)).rejects.toBe(bad);
});

test.each([
  [{}],
  [{ placed: undefined }],
  [{ "com.acme.*"() {} }],
  [[() => {}]],
  [new Map([["placed", () => {}]])],
])("consume rejects the handlers %o", async (handlers) => {
  await expect(createTestClient().consume("any", handlers as never)).rejects.toThrow(TypeError);
});

test("the error for an unknown option of runHandler lists all the options", async () => {
  await expect(runHandler(() => {}, PLACED, { attempt: 3 } as never)).rejects.toThrow(
    'Unknown key "attempt". Expected an object with any of: tx, isLastAttempt, limits, schemas',
  );
});

test("a recorded event does not inherit the handled event's tenant", async () => {
  const { recorded } = await runHandler((_, { record }) => record({ source: "/billing", type: "billed" }), {
    ...PLACED,
    extensions: { tenant: "acme" },
  });
  expect(recorded[0]!.extensions).not.toHaveProperty("tenant");
});

test("record checks its data with the schemas, even if the handler does not await it", async () => {
  const run = runHandler(
    (_, { record }) =>
      // @ts-expect-error -- The total is a number.
      void record({ source: "/billing", type: "billed", data: { total: "1" } }).catch(() => {}),
    PLACED,
    { schemas },
  );
  await expect(run).rejects.toThrow("does not fit its schema");
});

test("markHandled refuses to take the inbox's own mark for a repeat", async () => {
  await expect(
    runHandler((event, { tx }) => markHandled(tx as never, "test", event), PLACED),
  ).rejects.toThrow("Remove the call");
});

const cycle: unknown[] = [];
cycle.push(cycle);
const later = new PostponeDelivery({ delayMs: 1 });
const REJECTED_ROW = { status: "rejected", reason: "low score" };
class Rows extends Array<object> {}
class Review {
  status = "rejected";
  reason = "low score";
}

test.each<[string, () => unknown, unknown]>([
  ["a nested rejection", () => [[1, Promise.resolve([Promise.reject(bad)])]], bad],
  ["a rejection without an error", () => [Promise.reject(undefined)], undefined],
  ["an outcome that allSettled calls fulfilled", () => Promise.allSettled([Promise.resolve(later)]), later],
  ["an error beside an outcome", () => [new RejectDelivery("no"), bad], bad],
  ["a declined payment", () => ({ status: "rejected", reason: "no funds" }), "acknowledged"],
  [
    "rows",
    () => [{ id: 1, status: "rejected", reason: "fraud" }, { error: bad }, "Error", null, false],
    "acknowledged",
  ],
  ["rows with other statuses", () => [REJECTED_ROW, { status: "approved", reason: null }], "acknowledged"],
  ["rows in a library's own array", () => Rows.of(REJECTED_ROW), "acknowledged"],
  ["instances of a model", () => [new Review()], "acknowledged"],
  ["rows that begin with their reason", () => [{ reason: "low score", status: "rejected" }], "acknowledged"],
  ["an error among rows", () => Rows.of({ status: "rejected", reason: bad }), bad],
  ["an array that contains itself", () => cycle, "acknowledged"],
])("judges a handler that returns %s", async (_, handler, expected) => {
  expect(
    await runHandler(handler, PLACED).then(
      () => "acknowledged",
      (error: unknown) => error,
    ),
  ).toBe(expected);
});

test.each<[string, () => unknown]>([
  ["rows that look exactly like results of allSettled", () => [REJECTED_ROW]],
  [
    "a rejection with a text, beside other values",
    async () => [1, ...(await Promise.allSettled([Promise.reject("low score")]))],
  ],
])("fails a handler that returns %s, and says what to change", async (_, handler) => {
  await expect(runHandler(handler, PLACED)).rejects.toThrow(
    /^low score.*If the array is data, do not return it/,
  );
});

test("a batch is run again without the event that has failed, but not blamed for the errors that follow in its transaction", async () => {
  const events = ["a", "bad", "c", "d"].map((id) => ({ ...PLACED, id }));
  const { recorded, failures } = await runBatchHandler(async (batch, deliveries) => {
    let error: Error | undefined;
    for (const [index, { id }] of batch.entries()) {
      error =
        id === "bad"
          ? bad
          : error && Object.assign(new Error("current transaction is aborted"), { code: "25P02" });
      if (error) deliveries[index]!.fail(error);
      else await deliveries[index]!.record({ source: "/billing", type: "billed" });
    }
  }, events);
  expect(failures).toEqual([{ index: 1, error: bad }]);
  expect(recorded.map(({ extensions }) => extensions["causationid"])).toEqual(["a", "c", "d"]);
});

test("a postponement of the whole batch that is passed to fail acknowledges none of it", async () => {
  const all = new PostponeDelivery({ delayMs: 1, wholeBatch: true });
  const { failures } = await runBatchHandler((_, [first]) => first!.fail(all), [PLACED, PLACED]);
  expect(failures.map(({ error }) => error)).toEqual([all, all]);
});

/** As `prisma generate` declares it. */
interface PrismaClient {
  readonly invoice: { create(): Promise<void> };
  $transaction<P extends Promise<unknown>[]>(
    all: [...P],
    options?: { isolationLevel?: "Serializable" },
  ): Promise<P>;
  $transaction<R>(
    run: (prisma: Omit<PrismaClient, "$transaction">) => Promise<R>,
    options?: { maxWait?: number },
  ): Promise<R>;
}

test("tx has the type of each library's transaction, and data that of its event type", () => {
  const weir = createTestClient({ schemas });
  function _compiles(
    pool: pg.Pool,
    kysely: Kysely<{ invoices: { id: string } }>,
    prisma: PrismaClient,
  ): unknown {
    return [
      weir.consume(
        "a",
        {
          placed({ data }, { tx }) {
            expectTypeOf(data).toEqualTypeOf<{ order: string }>();
            expectTypeOf(tx).toEqualTypeOf<pg.PoolClient>();
          },
          "*": ({ type }, { tx }) => tx.query(type),
        },
        { inbox: createInbox(pool, { name }) },
      ),
      weir.consume(
        "a",
        (_, { tx }) => expectTypeOf(tx).toEqualTypeOf<Transaction<{ invoices: { id: string } }>>(),
        { inbox: createInbox(kysely, { name }) },
      ),
      weir.consume("a", (_, { tx }) => expectTypeOf(tx).toEqualTypeOf<Omit<PrismaClient, "$transaction">>(), {
        inbox: createInbox(prisma, { name }),
      }),
      weir.consumeBatch(
        "a",
        (_events, [delivery], { tx }) => {
          expectTypeOf(tx).toEqualTypeOf<Parameters<Parameters<NodePgDatabase["transaction"]>[0]>[0]>();
          return delivery!.record({ source: "/billing", type: "billed", data: { total: 1 } });
        },
        { inbox: createInbox(drizzle(pool), { name }) },
      ),
      weir.consume("a", { billed: ({ data }) => expectTypeOf(data).toEqualTypeOf<{ total: number }>() }),
      // @ts-expect-error -- There is no such type.
      weir.consume("a", { plaecd() {} }),
      // @ts-expect-error -- There is no transaction without an inbox.
      weir.consume("a", (_, { tx }) => tx),
    ];
  }
  expect(_compiles).toBeTypeOf("function");
});

test("a test chooses whether the attempt is the last", async () => {
  const seen: unknown[] = [];
  await runHandler((_, { isLastAttempt }) => seen.push(isLastAttempt), PLACED);
  await runBatchHandler((_, [first]) => seen.push(first!.isLastAttempt), [PLACED], { isLastAttempt: true });
  expect(seen).toEqual([false, true]);
});

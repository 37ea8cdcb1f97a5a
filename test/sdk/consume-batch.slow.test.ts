import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { afterAll, beforeAll, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { z } from "zod";

import {
  type ConsumeBatchHandler,
  type ConsumeBatchOptions,
  createWeirClient,
  DeliveryState,
  PostponeDelivery,
  RejectDelivery,
  RetryDelivery,
  type WeirClient,
} from "../../sdk/index.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { createTestClient } from "../../sdk/testing.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createApplication } from "../support/outbox/application.ts";

const HOUR_MS = 3_600_000;
const retry = { delays: [millis(HOUR_MS)] };
const idsUpTo = (length: number): string[] => Array.from({ length }, (_, index) => `e${index}`);
const ofKey = (subject: string, length: number) =>
  idsUpTo(length).map((id) => ({ id: subject + id, subject }));

let fixture: DeliveryFixture;
let weir: WeirClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Consumes until `stop` is called. `calls` has the ids of each call, and `handled` those of the calls that succeeded. */
function start(
  { name }: TestSubscription,
  options: ConsumeBatchOptions,
  handler: ConsumeBatchHandler = () => {},
  client = weir,
) {
  const calls: string[][] = [];
  const handled: string[] = [];
  const onError = vi.fn<() => void>();
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  const stopping = new AbortController();
  const ended = client.consumeBatch(
    name,
    async (events, deliveries) => {
      const ids = events.map(({ id }) => id);
      calls.push(ids);
      const returned = await handler(events, deliveries);
      if (returned === undefined) handled.push(...ids);
      return returned;
    },
    { maxWaitMs: 0, onError, ...options, signal: stopping.signal },
  );
  onTestFinished(() => (stopping.abort(), warn.mockRestore()));
  return { calls, handled, onError, warn, stop: () => (stopping.abort(), ended) };
}

/** Waits until the deliveries have these counts by state and attempts, such as `{ "DELIVERED 1": 5, leased: 2 }`. */
async function expectStates(subscription: TestSubscription, expected: Record<string, number>): Promise<void> {
  await expect
    .poll(async () => {
      const counts: Record<string, number> = {};
      for (const { leased, state, attemptCount } of await subscription.deliveries()) {
        const key = leased ? "leased" : `${Object.keys(DeliveryState)[state]} ${attemptCount}`;
        counts[key] = (counts[key] ?? 0) + 1;
      }
      return counts;
    })
    .toEqual(expected);
}

test("fills a batch from several pulls, and gives a partial one back when it stops", async () => {
  const subscription = await fixture.pull();
  await subscription.publish(...idsUpTo(610));
  const { calls, stop } = start(subscription, { maxSize: 600, maxWaitMs: HOUR_MS });
  await expectStates(subscription, { "DELIVERED 1": 600, leased: 10 });
  await stop();
  expect(calls).toEqual([idsUpTo(600)]);
  await expectStates(subscription, { "DELIVERED 1": 600, "PENDING 0": 10 });
});

test.each([
  ["fetches the next batch while one is handled", false, { leased: 20, "PENDING 0": 10 }],
  ["holds only one batch of a subscription that coalesces", true, { leased: 10, "PENDING 0": 20 }],
])("%s", async (_, coalesce, expected) => {
  const subscription = await fixture.pull({ coalesce });
  await subscription.publish(...idsUpTo(40));
  const gate = Promise.withResolvers<void>();
  start(subscription, { maxSize: 10, maxWaitMs: HOUR_MS }, ([first]) =>
    first!.id === "e0" ? undefined : gate.promise,
  );
  await expectStates(subscription, { "DELIVERED 1": 10, ...expected });
  gate.resolve();
  await expectStates(subscription, { "DELIVERED 1": 40 });
});

test("an error or outcome applies only to the events that cause it", async () => {
  const subscription = await fixture.pull({}, { retry });
  await subscription.publish(...idsUpTo(200));
  const { calls, handled, onError, warn } = start(subscription, { maxSize: 200 }, (events) => {
    const ids = new Set(events.splice(0).map(({ id }) => id));
    if (ids.has("e0") || ids.has("e1")) throw new Error("bad");
    if (ids.has("e50")) throw new RejectDelivery("bad");
    if (ids.has("e51")) return [undefined, new RejectDelivery("bad")];
    if (ids.has("e120")) return new RetryDelivery("bad", { delayMs: HOUR_MS });
    return ids.has("e199") ? new PostponeDelivery({ delayMs: HOUR_MS }) : undefined;
  });
  await expectStates(subscription, { "DELIVERED 1": 194, "RETRYING 1": 3, "FAILED 1": 2, "PENDING 0": 1 });
  expect(handled).toEqual(idsUpTo(200).filter((_, index) => ![0, 1, 50, 51, 120, 199].includes(index)));
  expect(calls.length).toBeLessThan(70);
  expect(onError).toHaveBeenCalledTimes(5);
  expect(warn).toHaveBeenCalledOnce();
});

test.each([1, 3])(
  "at concurrency %d, a key stops at an event that fails or does not fit",
  async (concurrency) => {
    const schemas = { counted: z.object({ count: z.number() }) };
    const typed = createWeirClient({
      baseUrl: fixture.weir.baseUrl,
      token: await fixture.weir.token(),
      schemas,
    });
    const subscription = await fixture.pull({}, { ordered: true, retry });
    await subscription.publish(
      ...["a", "b", "c"]
        .flatMap((key) => ofKey(key, 30))
        .map((event) => ({ ...event, type: "counted", data: event.id === "be7" ? "{}" : '{"count":1}' })),
    );
    const handler: Parameters<typeof typed.consumeBatch>[1] = (events) => {
      expectTypeOf(events[0]!.data).toEqualTypeOf<{ count: number }>();
      // A call must not see what a failed one has changed.
      for (const { data } of events) expect(data.count++).toBe(1);
      if (events.some(({ id }) => id === "ae5")) throw new Error("bad");
    };
    const { calls, handled } = start(
      subscription,
      { maxSize: 25, concurrency },
      handler as never,
      typed as never,
    );
    await expectStates(subscription, { "DELIVERED 1": 42, "RETRYING 1": 2, "PENDING 0": 46 });
    for (const [key, length] of Object.entries({ a: 5, b: 7, c: 30 }))
      expect(handled.filter((id) => id.startsWith(key))).toEqual(ofKey(key, length).map(({ id }) => id));
    expect(calls.flat()).not.toContain("be7");
    expect(calls.flat()).not.toContain("be8");
    expect((await subscription.delivery("be7")).attempts[0]!.error).toContain("does not fit its schema");
  },
);

test("one ordered key fills batches, and its backlog does not wait for more", async () => {
  const subscription = await fixture.pull({}, { ordered: true });
  await subscription.publish(...ofKey("a", 45));
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + HOUR_MS);
  const { calls } = start(subscription, { maxSize: 20, maxWaitMs: HOUR_MS });
  await expectStates(subscription, { "DELIVERED 1": 45 });
  expect(calls.flat()).toEqual(ofKey("a", 45).map(({ id }) => id));
  expect(calls.length).toBeLessThan(6);
});

test("a batch that waits for longer than late_after is advised to allow more time, which ends the warning", async () => {
  const subscription = await fixture.pull({ lease: millis(HOUR_MS) });
  const { name } = subscription;
  await subscription.publish("waits-long");
  start(subscription, { maxWaitMs: HOUR_MS });
  await expectStates(subscription, { leased: 1 });
  const back = "created_at, queued_at, leased_at".replaceAll(/\w+/g, "$& = $& - interval '20 min'");
  await queryOnce(
    fixture.weir.databaseUrl,
    `update delivery.delivery set ${back} where event_id = 'waits-long'`,
  );
  const condition = async () => (await weir.subscriptions.getSubscription({ name })).subscription!.condition;
  expect(await condition()).toMatchObject({
    code: "LATE",
    detail: expect.stringMatching(
      /for a batch to fill, nothing is stuck: make the subscription count as late only after/,
    ),
  });
  await weir.subscriptions.updateSubscription({
    subscription: { name, lateAfter: millis(2 * HOUR_MS) },
    updateMask: { paths: ["late_after"] },
  });
  expect(await condition()).toMatchObject({ code: "HEALTHY" });
});

test("leaves out what has ended or is being cancelled since the batch began to wait", async () => {
  const subscription = await fixture.pull({ lease: millis(HOUR_MS) });
  await subscription.publish("ended", "cancelling");
  const { calls } = start(subscription, { maxSize: 3, maxWaitMs: HOUR_MS });
  await expectStates(subscription, { leased: 2 });
  await weir.deliveries.cancelDelivery({ name: (await subscription.delivery("ended")).name });
  await weir.deliveries.cancelDeliveries({
    subscription: subscription.name,
    filter: 'id = "cancelling"',
    dryRun: false,
  });
  await expect.poll(async () => (await subscription.delivery("cancelling")).failureReason).toBeTruthy();
  // The promise holds for deliveries that have waited for half a second.
  await sleep(600);
  await subscription.publish("a", "b", "c");
  await subscription.until("a", "DELIVERED");
  expect(calls).toEqual([["a", "b", "c"]]);
  await expect
    .poll(() => subscription.delivery("cancelling"))
    .toMatchObject({ leased: false, attemptCount: 0 });
});

test.each([0, 500])(
  "one group's bad events do not hold up another's, with maxInFlight %d",
  async (maxInFlight) => {
    const subscription = await fixture.pull({ fairBy: "subject", maxInFlight }, { retry });
    await subscription.publish(...ofKey("bad", 200));
    const { calls, handled } = start(subscription, { maxSize: 100 }, async (events) => {
      if ([15, 30].includes(calls.length))
        await subscription.publish({ id: `good${calls.length}`, subject: "good" });
      if (events.some(({ subject }) => subject === "bad")) throw new Error("bad");
    });
    await expect.poll(() => handled).toEqual(["good15", "good30"]);
    expect(calls.findLastIndex((ids) => ids.includes("good30"))).toBeLessThan(40);
    expect(Math.max(...calls.slice(15).map(({ length }) => length))).toBeLessThan(5);
  },
);

test.each([
  ["fills batches", 100, false, [30]],
  ["does not make an ordered key wait for more", 9, true, [1, 1, 1]],
])("a backlog behind a rate limit %s", async (_, maxPerSecond, ordered, sizes) => {
  const subscription = await fixture.pull({ maxPerSecond }, { ordered });
  await subscription.publish(...ofKey("a", sizes.length * sizes[0]!));
  using _now = vi.spyOn(Date, "now").mockReturnValue(Date.now() + HOUR_MS);
  const { calls } = start(subscription, { maxSize: 30, maxWaitMs: HOUR_MS });
  await expect.poll(() => calls.map(({ length }) => length)).toEqual(sizes);
});

test("an isolated delivery comes alone", async () => {
  const subscription = await fixture.pull({ lease: millis(1_000) }, { retry: { delays: [millis(1)] } });
  await subscription.publish("crashes");
  await weir.deliveries.pullDeliveries({ subscription: subscription.name });
  // A lease that expires with no other beside it isolates its delivery.
  const wait = { subscription: subscription.name, waitOnly: true, wait: millis(20_000) };
  await weir.deliveries.pullDeliveries(wait);
  await subscription.until("crashes", "RETRYING");
  await subscription.publish("a", "b");
  const { calls } = start(subscription, { maxWaitMs: HOUR_MS });
  await subscription.until("crashes", "DELIVERED");
  expect(calls).toContainEqual(["crashes"]);
});

test("with an inbox, a stop ends the wait for a connection, and a handler's own commit rejects its whole run", async () => {
  await using shop = await createApplication();
  const pool = new pg.Pool({ connectionString: shop.ownerUrl, max: 1 });
  const subscription = await fixture.pull({}, { ordered: true });
  await subscription.publish(...ofKey("a", 3));
  const options = { inbox: createInbox(pool, { name: "billing" }), maxWaitMs: 0, onError() {} };

  const taken = await pool.connect();
  const [stop, handler] = [new AbortController(), vi.fn<() => void>()];
  const waiting = weir.consumeBatch(subscription.name, handler, {
    ...options,
    signal: stop.signal,
    stopTimeoutMs: 9_000,
  });
  await expect.poll(() => pool.waitingCount).toBe(1);
  stop.abort();
  await waiting;
  taken.release();
  await expectStates(subscription, { "PENDING 0": 3 });
  expect(handler).not.toHaveBeenCalled();

  const other = await fixture.pull({}, { ordered: true });
  await other.publish(...ofKey("a", 3));
  const end = new AbortController();
  const failing = weir.consumeBatch(
    other.name,
    (_events, _deliveries, { tx }) => tx.query("commit; select 1 / 0"),
    { ...options, signal: end.signal },
  );
  await expectStates(other, { "FAILED 1": 3 });
  end.abort();
  await failing;
  await pool.end();
});

test("large payloads fill a batch early", async () => {
  const subscription = await fixture.pull();
  const payload = { data: new Uint8Array(2 ** 19), datacontenttype: "application/octet-stream" };
  await Promise.all(
    idsUpTo(34).map((id) => weir.publish({ source: subscription.source, type: "t", id, ...payload })),
  );
  start(subscription, { maxSize: 1_000, maxWaitMs: HOUR_MS });
  await expectStates(subscription, { "DELIVERED 1": 32, leased: 2 });
});

test.each([
  [{ maxSize: 0 }, "maxSize must be"],
  [{ maxSize: "5" }, 'not "5"'],
  [{ maxWaitMs: Infinity }, "maxWaitMs must be"],
  [{ batchSize: 5 }, "any of: maxSize"],
  [{}, "The test client supports only"],
])("the test client rejects %o", async (options, message) => {
  await expect(createTestClient().consumeBatch("any", () => {}, options as never)).rejects.toThrow(message);
});

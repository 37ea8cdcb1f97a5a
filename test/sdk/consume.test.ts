import { once } from "node:events";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { AttemptOutcome } from "../../sdk/deliveries.ts";
import {
  type ConsumeHandler,
  type ConsumeOptions,
  createWeirClient,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../deliveries/fixture.ts";

let fixture: DeliveryFixture;
let weir: WeirClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

function start({ name }: TestSubscription, handler: ConsumeHandler, options: ConsumeOptions = {}) {
  const controller = new AbortController();
  const ended = weir.consume(name, handler, { ...options, signal: controller.signal });
  const stop = (): Promise<void> => {
    controller.abort();
    return ended;
  };
  onTestFinished(() => controller.abort());
  return { ended, stop };
}

/** Counts the calls of a method from now on. */
function countCalls(method: string): () => number {
  const spy = vi.spyOn(globalThis, "fetch");
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.filter(([url]) => typeof url === "string" && url.endsWith(`/${method}`)).length;
}

test("acks on return, and nacks on throw with the error", async () => {
  const subscription = await fixture.pull({}, { retry: { delays: [millis(10)] } });
  const seen: unknown[] = [];
  const consumer = start(subscription, ({ id, data }, { attempt }) => {
    seen.push([id, data, attempt]);
    if (attempt === 1) throw new Error("no \ud800 stock");
  });
  await weir.publish({ source: subscription.source, type: "t", id: "a", data: { amount: 120 } });
  await expect.poll(() => seen).toEqual([1, 2].map((attempt) => ["a", { amount: 120 }, attempt]));
  await consumer.stop();
  expect((await subscription.delivery("a")).attempts).toMatchObject([
    { outcome: AttemptOutcome.RETRYABLE, error: "Error: no \ufffd stock" },
    { outcome: AttemptOutcome.SUCCEEDED },
  ]);
});

test("leases no more than its concurrency, drains on the signal and acks in one call", async () => {
  const subscription = await fixture.pull();
  await subscription.publish("a", "b", "c", "d", "e");
  const acks = countCalls("AckDeliveries");
  const gate = Promise.withResolvers<void>();
  const handler = vi.fn<ConsumeHandler>(() => gate.promise);
  const consumer = start(subscription, handler, { concurrency: 3 });
  await expect.poll(() => handler).toHaveBeenCalledTimes(3);
  expect((await subscription.deliveries()).filter(({ leased }) => leased)).toHaveLength(3);
  const stopped = consumer.stop();
  gate.resolve();
  await stopped;
  expect(
    (await subscription.deliveries()).map(({ attemptCount }) => attemptCount).sort((a, b) => a - b),
  ).toEqual([0, 0, 1, 1, 1]);
  expect(acks()).toBe(1);
});

test("extends the lease while the handler runs", async () => {
  // The first extension is due after a third of the lease, and may be late by the rest.
  const subscription = await fixture.pull({ lease: millis(12_000) });
  await subscription.publish("a");
  const gate = Promise.withResolvers<void>();
  const started = Promise.withResolvers<void>();
  const consumer = start(subscription, () => (started.resolve(), gate.promise));
  await started.promise;
  const leaseEnd = async (): Promise<bigint> => (await subscription.delivery("a")).nextAttemptTime!.seconds;
  const first = await leaseEnd();
  await expect.poll(leaseEnd).toBeGreaterThan(first);
  gate.resolve();
  await consumer.stop();
  expect((await subscription.until("a", "DELIVERED")).attemptCount).toBe(1);
});

test.each([
  ["the lease is lost", 1_000, undefined, "The lease has ended."],
  ["it reaches maxLeaseMs", 60_000, 50, "The handler ran longer than 50 ms."],
])("aborts the handler's signal when %s", async (_, leaseMs, maxLeaseMs, message) => {
  const subscription = await fixture.pull({ lease: millis(leaseMs) });
  await subscription.publish("a");
  const reason = Promise.withResolvers<unknown>();
  const handler: ConsumeHandler = async (_event, { name, signal }) => {
    const aborted = once(signal, "abort");
    if (maxLeaseMs === undefined) await weir.deliveries.cancelDelivery({ name });
    await aborted;
    reason.resolve(signal.reason);
  };
  const consumer = start(subscription, handler, { maxLeaseMs });
  expect(await reason.promise).toMatchObject({ message });
  await consumer.stop();
});

test("rejects on a permanent error", async () => {
  const subscription = await fixture.pull();
  const opened = Promise.withResolvers<void>();
  const failure = start(subscription, () => {}, { onOpen: opened.resolve }).ended.catch(weirErrorOf);
  await opened.promise;
  await weir.subscriptions.deleteSubscription({ name: subscription.name });
  expect(await failure).toMatchObject({ reason: "SUBSCRIPTION_NOT_FOUND" });

  const token = await fixture.weir.token({ scope: "events.read" });
  const reader = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  await expect(reader.consume("any", () => {})).rejects.toThrow("deliveries.pull");
  await expect(weir.consume("any", () => {}, { concurrency: 0 })).rejects.toThrow(RangeError);
});

test("survives a server restart, and delivers an ack that was due during it", async () => {
  const subscription = await fixture.pull({ lease: millis(120_000) });
  await subscription.publish("before");
  const lost = Promise.withResolvers<void>();
  const handler = vi.fn<ConsumeHandler>(() => lost.promise);
  const consumer = start(subscription, handler, { onLost: () => lost.resolve() });
  await expect.poll(() => handler).toHaveBeenCalledOnce();
  await fixture.weir.restartServer();
  await subscription.publish("after");
  for (const id of ["before", "after"])
    expect((await subscription.until(id, "DELIVERED")).attemptCount).toBe(1);
  await consumer.stop();
}, 60_000);

test("the same client reaches the admin services", async () => {
  expect((await (await weir.admin()).consumers.listConsumers({})).consumers).toHaveLength(1);
});

import { once } from "node:events";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { AttemptOutcome } from "../../sdk/deliveries.ts";
import { type ConsumeHandler, createWeirClient, type WeirClient, weirErrorOf } from "../../sdk/index.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../deliveries/fixture.ts";
import { startConsuming } from "./consuming.ts";

let fixture: DeliveryFixture;
let weir: WeirClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Counts the calls of a method from now on. */
function countCalls(method: string): () => number {
  const spy = vi.spyOn(globalThis, "fetch");
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.filter(([url]) => typeof url === "string" && url.endsWith(`/${method}`)).length;
}

test("acks on return, and nacks on throw with the error", async () => {
  const subscription = await fixture.pull({}, { retry: { delays: [millis(10)] } });
  const seen: unknown[] = [];
  const consumer = startConsuming(weir, subscription, ({ id, data }, { attempt }) => {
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
  const consumer = startConsuming(weir, subscription, handler, { concurrency: 3 });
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
  const consumer = startConsuming(weir, subscription, handler, { maxLeaseMs });
  expect(await reason.promise).toMatchObject({ message });
  await consumer.stop();
});

test("rejects on a permanent error", async () => {
  const subscription = await fixture.pull();
  const opened = Promise.withResolvers<void>();
  const failure = startConsuming(weir, subscription, () => {}, { onOpen: opened.resolve }).ended.catch(
    weirErrorOf,
  );
  await opened.promise;
  await weir.subscriptions.deleteSubscription({ name: subscription.name });
  expect(await failure).toMatchObject({ reason: "SUBSCRIPTION_NOT_FOUND" });

  const token = await fixture.weir.token({ scope: "events.read" });
  const reader = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  await expect(reader.consume("any", () => {})).rejects.toThrow("deliveries.pull");
  await expect(weir.consume("any", () => {}, { concurrency: 0 })).rejects.toThrow(RangeError);
});

test("the same client reaches the admin services", async () => {
  expect((await (await weir.admin()).consumers.listConsumers({})).consumers).toHaveLength(1);
});

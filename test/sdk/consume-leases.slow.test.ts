import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { type ConsumeHandler, createWeirClient, type WeirClient } from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startConsuming } from "../support/sdk/consuming.ts";

// No handler begins on a lease that its consumer could know has ended. sdk/python/tests/test_leases.py tests that for Python.

const LEASE_MS = 2_000;

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

type Network = (method: string, send: () => Promise<Response>) => Promise<Response>;

async function clientOn(network: Network): Promise<WeirClient> {
  return createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    fetch: (url, init) =>
      network((url as string).split("/").at(-1)!, async () => {
        const response = await fetch(url, init);
        return new Response(await response.bytes(), response);
      }),
  });
}

async function subscribeWithEvent(): Promise<TestSubscription> {
  const retry = { delays: Array.from({ length: 5 }, () => millis(0)) };
  const subscription = await fixture.pull({ lease: millis(LEASE_MS) }, { retry });
  await subscription.publish("a");
  return subscription;
}

/** Lets another consumer handle the event, which it can once the lease has ended. */
async function takeOver(subscription: TestSubscription): Promise<void> {
  const other = startConsuming(await clientOn((_, send) => send()), subscription, () => {});
  await subscription.until("a", "DELIVERED");
  await other.stop();
}

const freeze = async (): Promise<void> =>
  void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LEASE_MS);

test.each([
  ["the response to its pull is late", "PullDeliveries", takeOver],
  ["the consumer is frozen during its pull", "PullDeliveries", freeze],
  ["its pull is slow, and the response to the extension is late", "ExtendLeases", takeOver],
  ["its pull is slow, and the consumer is frozen during the extension", "ExtendLeases", freeze],
])("no handler begins on a lease that ends because %s", async (_, heldMethod, meanwhile) => {
  const subscription = await subscribeWithEvent();
  let held: Promise<void> | undefined;
  let takenOver: Promise<void> | undefined;
  const client = await clientOn(async (method, send) => {
    if (method === "PullDeliveries" && method !== heldMethod && !held) await sleep(LEASE_MS);
    // After a freeze, the consumer could otherwise release the delivery, and rightly begin on a new lease.
    if (held) await (takenOver ??= takeOver(subscription));
    const response = await send();
    if (method === heldMethod) await (held ??= meanwhile(subscription));
    return response;
  });
  const lost = Promise.withResolvers<unknown>();
  const consumer = startConsuming(client, subscription, () => lost.resolve("It began."), {
    onError: lost.resolve,
  });
  expect(String(await lost.promise)).toContain("The lease of 2 s expired");
  await held;
  await consumer.stop();
  await takenOver;
});

test("a fresh lease is used although every pull takes longer than a lease, and extensions are slow", async () => {
  const subscription = await subscribeWithEvent();
  const client = await clientOn(async (method, send) => {
    if (method === "PullDeliveries") await sleep(LEASE_MS);
    const response = await send();
    if (method === "ExtendLeases") await sleep(600);
    return response;
  });
  const handler = vi.fn<ConsumeHandler>(() => void consumer.stop());
  const consumer = startConsuming(client, subscription, handler);
  await consumer.ended;
  await subscription.until("a", "DELIVERED");
  expect(handler).toHaveBeenCalledOnce();
});

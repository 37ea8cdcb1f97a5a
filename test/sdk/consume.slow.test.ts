import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import {
  type ConsumeHandler,
  createWeirClient,
  DeliveryState,
  RejectDelivery,
  type WeirClient,
} from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startConsuming } from "../support/sdk/consuming.ts";

let fixture: DeliveryFixture;
let weir: WeirClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

test("extends the lease while the handler runs", async () => {
  // The first extension is due after a third of the lease, and may be late by the rest.
  const subscription = await fixture.pull({ lease: millis(12_000) });
  await subscription.publish("a");
  const gate = Promise.withResolvers<void>();
  const started = Promise.withResolvers<void>();
  const consumer = startConsuming(weir, subscription, () => (started.resolve(), gate.promise));
  await started.promise;
  const leaseEnd = async (): Promise<bigint> => (await subscription.delivery("a")).nextAttemptTime!.seconds;
  const first = await leaseEnd();
  await expect.poll(leaseEnd).toBeGreaterThan(first);
  gate.resolve();
  await consumer.stop();
  expect((await subscription.until("a", "DELIVERED")).attemptCount).toBe(1);
});

test("goes on with a new key if the old one is deleted during a wait, and ends if there is none", async () => {
  const subscription = await fixture.pull();
  const { apiKeys } = fixture.clients;
  const create = async (apiKeyId: string) =>
    (await apiKeys.createApiKey({ apiKeyId, apiKey: { scopes: ["deliveries.pull"] } })).secret;
  const token = vi.fn<() => string>().mockReturnValue(await create("old"));
  const consumer = startConsuming(
    createWeirClient({ baseUrl: fixture.weir.baseUrl, token }),
    subscription,
    () => {},
  );
  // The first pull, and then the wait.
  await expect.poll(() => token).toHaveBeenCalledTimes(2);
  token.mockReturnValue(await create("new"));
  await apiKeys.deleteApiKey({ name: "apiKeys/old" });
  await subscription.publish("a");
  expect((await subscription.until("a", "DELIVERED")).attemptCount).toBe(1);
  await Promise.all([
    expect(consumer.ended).rejects.toThrow("unknown"),
    apiKeys.deleteApiKey({ name: "apiKeys/new" }),
  ]);
});

test("consume and publish fail at once on a proxy's 404, but retry it after a call has succeeded", async () => {
  const calls = new Map<string, number>();
  const client = createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    // The first and the third call of each method get a 404.
    fetch(url, init) {
      const method = url.split("/").at(-1)!;
      const count = (calls.get(method) ?? 0) + 1;
      calls.set(method, count);
      return [1, 3].includes(count)
        ? Promise.resolve(new Response("No route", { status: 404 }))
        : fetch(url, init);
    },
  });
  const event = { source: "/proxy", type: "test" };
  await expect(client.publish(event)).rejects.toThrow("HTTP 404");
  await client.publish(event);
  await using publisher = client.publisher();
  await publisher.publish(event);

  const subscription = await fixture.pull();
  await subscription.publish("a");
  const reject = (): Promise<void> => Promise.reject(new RejectDelivery("No customer"));
  await expect(client.consume(subscription.name, reject)).rejects.toThrow("HTTP 404");
  const consumer = startConsuming(client, subscription, reject, { onLost() {} });
  expect((await subscription.until("a", "FAILED")).attemptCount).toBe(1);
  await expect.poll(() => calls.get("PullDeliveries")).toBeGreaterThan(3);
  await consumer.stop();
  expect(Object.fromEntries(calls)).toMatchObject({
    BatchCreateEvents: 4,
    RejectDeliveries: 2,
    ReportConsumer: 2,
  });
});

test("survives a server restart, and delivers an ack that was due during it", async () => {
  const subscription = await fixture.pull({ lease: millis(120_000) });
  await subscription.publish("before");
  const lost = Promise.withResolvers<void>();
  const handler = vi.fn<ConsumeHandler>(() => lost.promise);
  const consumer = startConsuming(weir, subscription, handler, { onLost: () => lost.resolve() });
  await expect.poll(() => handler).toHaveBeenCalledOnce();
  await fixture.weir.restartServer();
  await subscription.publish("after");
  for (const id of ["before", "after"])
    expect((await subscription.until(id, "DELIVERED")).attemptCount).toBe(1);
  await consumer.stop();
}, 60_000);

test("of ten events, only the one that makes the process exit fails", async () => {
  const subscription = await fixture.pull(
    { lease: millis(2_000) },
    { retry: { delays: [millis(0), millis(0)] } },
  );
  await subscription.publish("a", "b", "c", "d", "exits", "e", "f", "g", "h", "i");
  const options = { baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() };
  const script = `
    import { createWeirClient } from "${new URL("../../sdk/index.ts", import.meta.url).href}";
    await createWeirClient(${JSON.stringify(options)}).consume("${subscription.name}", ({ id }) => id === "exits" && process.exit(7));`;
  function start() {
    const child = spawn(process.execPath, ["--input-type=module", "--eval", script], { stdio: "inherit" });
    onTestFinished(() => void child.kill());
    return child;
  }
  for (let attempt = 1; attempt <= 3; attempt++) expect(await once(start(), "exit")).toEqual([7, null]);
  start();
  await subscription.until("exits", "FAILED");
  await expect
    .poll(async () =>
      (await subscription.deliveries()).filter(({ state }) => state === DeliveryState.DELIVERED),
    )
    .toHaveLength(9);
}, 60_000);

// No handler begins on a lease that its consumer could know has ended. sdk/python/tests/test_leases.py tests that for Python.

const LEASE_MS = 2_000;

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

import { type MessageInitShape } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { type PullDeliveriesRequestSchema, type PullDeliveriesResponse } from "#gen/weir/v1/delivery_pb.ts";

import { consume } from "../../sdk/deliveries/consume.ts";
import { type ConsumeOptions, readConsumeOptions } from "../../sdk/deliveries/consume-options.ts";
import { type ConsumeHandler, toSingleHandler } from "../../sdk/deliveries/handler.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { startWeir } from "../support/weir.ts";

const resources = new AsyncDisposableStack();
let fixture: DeliveryFixture;
/** A second server, which stores nothing. */
let other: Clients["deliveries"];

beforeAll(async () => {
  fixture = resources.use(await startDeliveryFixture({ serve: true, workers: false }));
  const weir = resources.use(await startWeir({ databaseUrl: fixture.weir.databaseUrl }));
  other = createClients(weir.baseUrl, await weir.token()).deliveries;
});
afterAll(() => resources.disposeAsync());

/** Consumes through the server that stores, but names abandoned waits to the other. `onHandover` can hold a response up. */
function startConsumer(
  queue: TestSubscription,
  onHandover?: (signal: AbortSignal) => Promise<void>,
  options: ConsumeOptions = {},
) {
  const { deliveries } = fixture.clients;
  const requests: MessageInitShape<typeof PullDeliveriesRequestSchema>[] = [];
  const handovers: PullDeliveriesResponse[] = [];
  const handled: string[] = [];
  const extendLeases = vi.fn<typeof deliveries.extendLeases>(deliveries.extendLeases);
  const reportConsumer = vi.fn<typeof other.reportConsumer>(other.reportConsumer);
  const pullDeliveries: typeof deliveries.pullDeliveries = async (request, callOptions) => {
    requests.push(request);
    const abandons = request.abandonedWaitId && request.abandonedWaitId !== request.waitId;
    const response = await (abandons ? other : deliveries).pullDeliveries(request, callOptions);
    if (request.waitOnly && response.deliveries.length > 0) {
      handovers.push(response);
      await onHandover?.(callOptions!.signal!);
    }
    return response;
  };
  const stopping = new AbortController();
  const handler: ConsumeHandler = ({ id }, { attempt }) => void handled.push(`${id} attempt ${attempt}`);
  const ended = consume(
    { ...deliveries, pullDeliveries, extendLeases, reportConsumer },
    {},
    queue.name,
    toSingleHandler(handler),
    readConsumeOptions({ ...options, signal: stopping.signal, onLost() {} }),
  );
  function stop(): Promise<void> {
    stopping.abort();
    return ended;
  }
  onTestFinished(stop);

  /** Returns the id of the first event that is handed over. One that meets the server's poll is pulled instead. */
  async function publishUntilHandover(beforeEach?: () => Promise<unknown>): Promise<string> {
    for (let count = 1; count <= 20; count++) {
      await expect.poll(() => requests.at(-1)?.waitId).toBeTruthy();
      await beforeEach?.();
      await queue.publish({ id: `e${count}`, subject: "order", priority: "high", data: '{"amount": 1}' });
      await expect.poll(() => handovers.length > 0 || handled.length === count).toBe(true);
      if (handovers.length > 0) return `e${count}`;
    }
    throw new Error("No event was handed over.");
  }
  return { requests, handovers, handled, extendLeases, reportConsumer, stop, publishUntilHandover };
}

const untilCancelled = (signal: AbortSignal): Promise<void> =>
  new Promise((_, reject) =>
    signal.addEventListener("abort", () => reject(ConnectError.from(signal.reason))),
  );

test("after a wait that is longer than the lease, a handler begins without a pull or an extension", async () => {
  const queue = await fixture.pull({ lease: millis(4_000) });
  const consumer = startConsumer(queue);
  const id = await consumer.publishUntilHandover(() =>
    other.pullDeliveries({ subscription: queue.name, waitOnly: true, wait: millis(4_300) }),
  );
  expect(await queue.until(id, "DELIVERED")).toMatchObject({ attemptCount: 1 });
  expect(consumer.extendLeases).not.toHaveBeenCalled();
  expect(consumer.requests.slice(-2)).toMatchObject([{ waitOnly: true }, { waitOnly: true }]);
});

test("a delivery whose response is cut off comes again before its lease ends, as attempt 1", async () => {
  const queue = await fixture.pull({ lease: millis(60_000) });
  const consumer = startConsumer(queue, () => Promise.reject(new ConnectError("cut", Code.Unavailable)));
  const id = await consumer.publishUntilHandover();
  await expect.poll(() => consumer.handled).toContain(`${id} attempt 1`);
  // The server may have kept the next wait too, and then crashed.
  const { nextWaitId } =
    consumer.requests[consumer.requests.findIndex((each) => each.abandonedWaitId && !each.waitId) - 1]!;
  await expect
    .poll(() => consumer.requests.flatMap((each) => each.abandonedWaitId || []))
    .toContain(nextWaitId);
});

test("a stop gives back what was on its way, even if it first meets a dead connection", async () => {
  const queue = await fixture.pull({ lease: millis(60_000) });
  const consumer = startConsumer(queue, untilCancelled);
  await consumer.publishUntilHandover();
  consumer.reportConsumer.mockRejectedValueOnce(new ConnectError("reset", Code.Unavailable));
  await consumer.stop();
  const { deliveries } = await other.pullDeliveries({ subscription: queue.name });
  expect(deliveries).toEqual([{ ...consumer.handovers[0]!.deliveries[0], ackId: expect.any(String) }]);
});

test("another consumer gets what a frozen one was handed, and only its own expired lease counts", async () => {
  const queue = await fixture.pull({ lease: millis(1_000) }, { retry: { delays: [millis(1)] } });
  await startConsumer(queue, untilCancelled).publishUntilHandover();
  const request = { subscription: queue.name, wait: millis(25_000) };
  expect((await other.pullDeliveries(request)).deliveries).toMatchObject([{ attempt: 1, isolated: false }]);
  expect(await other.pullDeliveries(request)).toMatchObject({
    deliveries: [{ attempt: 2, isolated: true }],
    mayDelayAcks: false,
  });
});

test("a wait that is still open ends when it is named to another server", async () => {
  const queue = await fixture.pull();
  const { requests } = startConsumer(queue);
  await expect.poll(() => requests.at(-1)?.waitId).toBeTruthy();
  await queue.deliveries();
  await other.reportConsumer({ subscription: queue.name, abandonedWaitId: requests.at(-1)!.waitId! });
  // A wait that merely runs out is followed by another wait.
  await expect.poll(() => requests.filter(({ waitOnly }) => !waitOnly)).toHaveLength(2);
});

test("a consumer that does not prefetch asks for no handover", async () => {
  const { requests } = startConsumer(await fixture.pull(), undefined, { concurrency: 10 });
  await expect.poll(() => requests.at(-1)).toMatchObject({ waitOnly: true, waitId: 0n });
});

test("a consumer whose event loop was blocked leaves new deliveries for any consumer to pull", async () => {
  const queue = await fixture.pull();
  const { requests } = startConsumer(queue);
  await expect.poll(() => requests.at(-1)?.waitId).toBeTruthy();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);
  await queue.publish("a");
  await expect.poll(() => requests.at(-1), { timeout: 15_000 }).toMatchObject({ waitOnly: true, waitId: 0n });
});

test("only a wait can have an id", async () => {
  const error = await other
    .pullDeliveries({ subscription: "subscriptions/any", waitId: 1n })
    .catch(weirErrorOf);
  expect(error).toMatchObject({ violations: [{ field: "wait_id" }] });
});

/** Starts a consumer, and holds it up between two calls while its kept wait has the delivery of the event `id`. */
async function startBetweenCalls(deliveries = fixture.clients.deliveries) {
  const queue = await fixture.pull({ lease: millis(60_000) });
  const held = Promise.withResolvers<{ id: string; waitId: bigint }>();
  const nextServer = Promise.withResolvers<typeof other>();
  const responses: PullDeliveriesResponse[] = [];
  const handled: string[] = [];
  let [server, count, isHeld] = [deliveries, 0, false];

  const pullDeliveries: typeof other.pullDeliveries = async (request, callOptions) => {
    if (request.waitOnly && !isHeld) await queue.publish(`e${++count}`);
    const response = await server.pullDeliveries(request, callOptions);
    const { nextWaitId } = request;
    if (isHeld) responses.push(response);
    if (isHeld || !response.waitKept) return response;
    await queue.publish(`e${++count}`);
    const leased = `select from delivery.delivery where wait_id = ${nextWaitId}`;
    isHeld = (await queryOnce(fixture.weir.databaseUrl, leased)).length > 0;
    if (isHeld) {
      held.resolve({ id: `e${count}`, waitId: nextWaitId! });
      server = await nextServer.promise;
    }
    return response;
  };
  const reportConsumer = vi.fn<typeof other.reportConsumer>(other.reportConsumer);
  const stopping = new AbortController();
  const handler: ConsumeHandler = ({ id }, { attempt }) => void handled.push(`${id} attempt ${attempt}`);
  const ended = consume(
    { ...fixture.clients.deliveries, pullDeliveries, reportConsumer },
    {},
    queue.name,
    toSingleHandler(handler),
    readConsumeOptions({ signal: stopping.signal }),
  ).catch(weirErrorOf);
  const resume = (next = deliveries): void => nextServer.resolve(next);
  async function stop(): Promise<void> {
    stopping.abort();
    resume();
    await ended;
  }
  onTestFinished(stop);
  const { id, waitId } = await held.promise;

  /** Expects that another consumer gets the delivery as attempt 1, long before its lease would expire. */
  async function expectReleased(): Promise<void> {
    const pulled = await other.pullDeliveries({ subscription: queue.name, wait: millis(25_000) });
    expect(pulled.deliveries.at(-1)).toMatchObject({ attempt: 1, event: { cloudEvent: { id } } });
    expect(handled).not.toContain(`${id} attempt 1`);
  }
  return { queue, id, waitId, responses, handled, ended, reportConsumer, resume, stop, expectReleased };
}

test("an event that is stored between two calls comes with the second call, once", async () => {
  // On a busy machine, the kept wait can expire first.
  await vi.waitFor(async () => {
    const { queue, id, responses, handled, resume } = await startBetweenCalls();
    resume();
    await queue.until(id, "DELIVERED");
    expect(responses[0]!.deliveries).toMatchObject([{ event: { cloudEvent: { id } } }]);
    expect(durationMs(responses[0]!.waited!)).toBeLessThan(0);
    expect(handled).toEqual([...new Set(handled)]);
  }, 30_000);
});

test("a consumer that never makes its next call holds nothing up", async () => {
  await (await startBetweenCalls()).expectReleased();
});

test("a consumer that stops between two calls gives its kept wait back", async () => {
  const { waitId, reportConsumer, stop, expectReleased } = await startBetweenCalls();
  await stop();
  expect(reportConsumer.mock.lastCall![0]).toMatchObject({ stopped: true, abandonedWaitId: waitId });
  await expectReleased();
});

test("a key that is revoked between two calls gets nothing more", async () => {
  const { apiKeys } = fixture.clients;
  const { secret } = await apiKeys.createApiKey({
    apiKeyId: "kept",
    apiKey: { scopes: ["deliveries.pull"] },
  });
  const consumer = await startBetweenCalls(createClients(fixture.weir.baseUrl, secret).deliveries);
  await apiKeys.deleteApiKey({ name: "apiKeys/kept" });
  consumer.resume();
  expect(await consumer.ended).toMatchObject({ code: Code.Unauthenticated });
  await consumer.expectReleased();
});

test("a bulk cancellation between two calls takes the delivery back", async () => {
  const { queue, id, handled, resume } = await startBetweenCalls();
  await fixture.clients.deliveries.cancelDeliveries({ subscription: queue.name, all: true, dryRun: false });
  resume();
  await queue.until(id, "CANCELLED");
  expect(handled).not.toContain(`${id} attempt 1`);
});

test("a pause between two calls takes the delivery back", async () => {
  const { queue, id, handled, resume } = await startBetweenCalls();
  await fixture.clients.subscriptions.pauseSubscription({ name: queue.name });
  resume();
  await expect.poll(() => queue.delivery(id)).toMatchObject({ leased: false });
  expect(handled).not.toContain(`${id} attempt 1`);
  await fixture.clients.subscriptions.resumeSubscription({ name: queue.name });
  expect(await queue.until(id, "DELIVERED")).toMatchObject({ attemptCount: 1 });
});

test("a delivery that is cancelled between two calls reaches no handler", async () => {
  const { queue, id, handled, resume } = await startBetweenCalls();
  await fixture.clients.deliveries.cancelDelivery({ name: (await queue.delivery(id)).name });
  resume();
  await queue.publish("later");
  await queue.until("later", "DELIVERED");
  expect(handled).not.toContain(`${id} attempt 1`);
  await queue.until(id, "CANCELLED");
});

test("a consumer whose next call reaches another server gets the delivery there, once", async () => {
  const { queue, id, handled, resume } = await startBetweenCalls();
  resume(other);
  expect(await queue.until(id, "DELIVERED")).toMatchObject({ attemptCount: 1 });
  expect(handled).toEqual([...new Set(handled)]);
});

test("a server that cannot resume a wait, as after a crash, releases its deliveries", async () => {
  const queue = await fixture.pull({ lease: millis(60_000) });
  const consumer = startConsumer(queue, untilCancelled);
  await consumer.publishUntilHandover();
  const waitId = consumer.requests.at(-1)!.waitId!;
  const request = {
    subscription: queue.name,
    waitOnly: true,
    wait: millis(5_000),
    waitId,
    abandonedWaitId: waitId,
  };
  expect(await fixture.clients.deliveries.pullDeliveries(request)).toMatchObject({
    moreDue: true,
    mayKeepWait: false,
  });
});

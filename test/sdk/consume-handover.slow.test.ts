import { type MessageInitShape } from "@bufbuild/protobuf";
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
    const response = await (request.abandonedWaitId ? other : deliveries).pullDeliveries(
      request,
      callOptions,
    );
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

import { once } from "node:events";
import { hostname } from "node:os";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { fromBinary } from "@bufbuild/protobuf";
import { context, trace } from "@opentelemetry/api";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { AttemptOutcome, DeliveryState } from "../../sdk/deliveries.ts";
import {
  type PullDeliveriesRequest,
  PullDeliveriesRequestSchema,
  PullDeliveriesResponseSchema,
} from "../../sdk/gen/weir/v1/delivery_pb.ts";
import {
  type ConsumeHandler,
  createWeirClient,
  RejectDelivery,
  RetryDelivery,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { createCaller, trackContext, within } from "../support/traced-caller.ts";
import { startConsuming } from "../support/sdk/consuming.ts";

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

test("is listed by name until the last with that name stops, and is last seen when its wait breaks off", async () => {
  const subscription = await fixture.pull();
  const listed = async () =>
    (await fixture.clients.subscriptions.getSubscription({ name: subscription.name })).subscription!.health!
      .consumers;
  const names = async () => new Set((await listed()).map(({ name }) => name));
  const request = { subscription: subscription.name, consumer: "mailer", wait: millis(30_000) };
  const headers = { "Weir-Consumer-Instance": "killed" };
  const kill = new AbortController();
  void weir.deliveries.pullDeliveries(request, { headers, signal: kill.signal }).catch(() => {});
  await expect.poll(names).toEqual(new Set(["mailer"]));
  const onlyWaiting = await listed();
  const consumers = [{ name: "mailer" }, { name: "0-billing" }, {}].map((options) =>
    startConsuming(weir, subscription, () => {}, options),
  );
  await expect.poll(names).toEqual(new Set(["mailer", "0-billing", `${hostname()}:${process.pid}`]));
  for (const consumer of consumers) await consumer.stop();
  await expect.poll(listed).toEqual(onlyWaiting);
  kill.abort();
  await expect.poll(listed, { timeout: 20_000 }).not.toEqual(onlyWaiting);
  expect(await names()).toEqual(new Set(["mailer"]));
  const misnamed = { subscription: subscription.name, consumer: "a\nb" };
  await expect(weir.deliveries.pullDeliveries(misnamed)).rejects.toThrow("without control characters");
  await expect(weir.consume("a", () => {}, { name: "a".repeat(101) })).rejects.toThrow("at most 100");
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
  ["it reaches maxLeaseMs", 60_000, 50, "The handler ran longer than maxLeaseMs (50 ms), and is abandoned."],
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

const never = (): Promise<never> => new Promise(() => {});
const idsUpTo = (length: number): string[] => Array.from({ length }, (_, index) => `e${index}`);

/** A client whose calls go where `route` says. For undefined, they never return. */
async function clientVia(route: (url: string) => string | undefined): Promise<WeirClient> {
  return createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    async fetch(url, init) {
      const target = route(url as string);
      if (target !== undefined) return fetch(target, init);
      await once(init!.signal!, "abort");
      throw init!.signal!.reason;
    },
  });
}

test("a handler can give up or choose its retry, and its errors are logged without onError", async () => {
  using logged = vi.spyOn(console, "error").mockReturnValue();
  const subscription = await fixture.pull();
  await subscription.publish("bad", "later");
  const errors = {
    bad: new RejectDelivery("no such order"),
    later: new RetryDelivery("busy", { delayMs: 600_000 }),
  };
  const consumer = startConsuming(weir, subscription, ({ id }) => Promise.reject(errors[id as "bad"]), {
    onError: undefined,
  });
  expect(await subscription.until("bad", "FAILED")).toMatchObject({
    failureReason: "REJECTED",
    attempts: [{ outcome: AttemptOutcome.REJECTED, error: "RejectDelivery: no such order" }],
  });
  const { name, nextAttemptTime, lastAttempt } = await subscription.until("later", "RETRYING");
  expect(Number(nextAttemptTime!.seconds - lastAttempt!.time!.seconds)).toBeCloseTo(600, -2);
  await consumer.stop();
  expect(logged).toHaveBeenCalledWith(
    expect.stringContaining(`attempt 1 of ${name} failed. RetryDelivery: busy\n    at `),
  );
  for (const delayMs of [-1, Number.NaN, 86_400_001])
    expect(() => new RetryDelivery("", { delayMs })).toThrow(RangeError);
});

test("reports a rejection even if onError fails", async () => {
  using logged = vi.spyOn(console, "error").mockReturnValue();
  const subscription = await fixture.pull();
  await subscription.publish("a");
  const fail = () => Promise.reject(new RejectDelivery("no"));
  const consumer = startConsuming(weir, subscription, fail, { onError: fail });
  expect((await subscription.until("a", "FAILED")).lastAttempt!.error).toBe("RejectDelivery: no");
  await consumer.stop();
  expect(logged).toHaveBeenCalled();
});

test("a handler that hangs runs once and is reported, and neither other events nor stopping wait for it", async () => {
  using warned = vi.spyOn(console, "warn").mockReturnValue();
  const subscription = await fixture.pull(
    { lease: millis(1_000) },
    { retry: { delays: [millis(0), millis(0)] } },
  );
  await subscription.publish("hangs", "a", "b");
  const [hang, onError] = [vi.fn<typeof never>(never), vi.fn<() => void>()];
  const consumer = startConsuming(weir, subscription, ({ id }) => id === "hangs" && hang(), {
    concurrency: 1,
    maxLeaseMs: 50,
    onError,
  });
  for (const id of ["a", "b"]) await subscription.until(id, "DELIVERED");
  await expect.poll(() => warned.mock.calls.join()).toContain("still running");
  await consumer.stop();
  const { name, attemptCount } = await subscription.until("hangs", "RETRYING");
  expect(hang).toHaveBeenCalledOnce();
  expect(attemptCount).toBe(1);
  expect(onError.mock.calls[0]).toMatchObject([
    { message: "The handler ran longer than maxLeaseMs (50 ms), and is abandoned." },
    { name },
  ]);
});

test("cut off from Weir, it aborts the signal by its own clock, and acknowledges only a handler that has not read it", async () => {
  const subscription = await fixture.pull({ lease: millis(1_000) });
  await subscription.publish("reads", "ignores");
  const [acks, nacks] = [countCalls("AckDeliveries"), countCalls("NackDeliveries")];
  const client = await clientVia((url) => (url.endsWith("ExtendLeases") ? undefined : url));
  const reason = Promise.withResolvers<unknown>();
  const handler: ConsumeHandler = async ({ id }, delivery) => {
    if (id === "ignores") return void (await reason.promise);
    await once(delivery.signal, "abort");
    return reason.resolve(delivery.signal.reason);
  };
  // What onError reads does not count.
  const consumer = startConsuming(client, subscription, handler, {
    concurrency: 2,
    onError: (_, { signal }) => signal,
  });
  expect(await reason.promise).toMatchObject({ message: "The lease has ended." });
  await consumer.stop();
  expect([acks(), nacks()]).toEqual([1, 1]);
});

test("stopTimeoutMs ends the wait for handlers and for acks", async () => {
  const subscription = await fixture.pull({ lease: millis(600_000) });
  await subscription.publish("hangs", "a");
  const client = await clientVia((url) => (url.endsWith("AckDeliveries") ? undefined : url));
  const [handler, onError] = [
    vi.fn<ConsumeHandler>(({ id }) => id === "hangs" && never()),
    vi.fn<() => void>(),
  ];
  const consumer = startConsuming(client, subscription, handler, { stopTimeoutMs: 20, onError });
  await expect.poll(() => handler).toHaveBeenCalledTimes(2);
  await consumer.stop();
  expect(onError.mock.calls).toMatchObject([
    [{ message: expect.stringContaining("still running 20 ms") as string }, { signal: { aborted: true } }],
  ]);
});

test("stopping acknowledges what was handled, and releases what was prefetched", async () => {
  const subscription = await fixture.pull();
  await subscription.publish(...idsUpTo(100));
  const releases = countCalls("ReleaseDeliveries");
  let handled = 0;
  const consumer = startConsuming(weir, subscription, (): void => {
    if (++handled === 40) void consumer.stop();
  });
  await consumer.ended;
  const all = await subscription.deliveries();
  expect(all.filter(({ state }) => state === DeliveryState.DELIVERED)).toHaveLength(40);
  expect(all.filter(({ leased, attemptCount }) => !leased && attemptCount === 0)).toHaveLength(60);
  expect(releases()).toBeGreaterThan(0);
});

/** A client whose calls of PullDeliveries go through a proxy, which does not pass on a cancellation. */
async function clientBehind(
  proxy: (request: PullDeliveriesRequest, response: Promise<Response>) => Promise<Response>,
): Promise<WeirClient> {
  return createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    async fetch(url, init) {
      if (!(url as string).endsWith("PullDeliveries")) return fetch(url, init);
      const request = fromBinary(PullDeliveriesRequestSchema, init!.body as Uint8Array);
      const response = fetch(url, { ...init, signal: null }).catch(never);
      return Promise.race([
        proxy(request, response),
        once(init!.signal!, "abort").then(() => Response.error()),
      ]);
    },
  });
}

test("a pull carries the acknowledgements of the last one", async () => {
  const subscription = await fixture.pull();
  await subscription.publish(...idsUpTo(6));
  const carried: number[] = [];
  const client = await clientBehind(({ ackIds }, response) => (carried.push(ackIds.length), response));
  const consumer = startConsuming(client, subscription, () => {}, { concurrency: 3 });
  await expect.poll(() => carried).toEqual([0, 3, 3, 0]);
  await consumer.stop();
});

test.each(["wait", "pull"])(
  "a stop while the response to a %s is on its way uses no attempt and leaves no lease",
  async (kind) => {
    const subscription = await fixture.pull();
    const waiting = Promise.withResolvers<void>();
    let hasWaited = false;
    const client = await clientBehind(async ({ wait }, response) => {
      if (wait !== undefined) waiting.resolve();
      await response;
      if (kind === "wait" ? wait !== undefined : hasWaited) void consumer.stop();
      hasWaited ||= wait !== undefined;
      await setImmediate();
      return response;
    });
    const consumer = startConsuming(client, subscription, () => {});
    await waiting.promise;
    await subscription.publish("a");
    await consumer.ended;
    expect(await subscription.delivery("a")).toMatchObject({ leased: false, attemptCount: 0 });
  },
);

test("after a proxy has cut off a wait, it waits less, and loses no event to the call that was left open", async () => {
  const subscription = await fixture.pull({ lease: millis(600_000) });
  const waits: bigint[] = [];
  const client = await clientBehind((request, response) =>
    request.wait !== undefined && waits.push(request.wait.seconds) === 1
      ? sleep(1_100, new Response(null, { status: 504 }))
      : response,
  );
  const consumer = startConsuming(client, subscription, () => {}, { onLost() {} });
  await expect.poll(() => waits[1]).toBeLessThan(20n);
  await subscription.publish("a");
  expect((await subscription.until("a", "DELIVERED")).attemptCount).toBe(1);
  await consumer.stop();
});

test.each([true, undefined])(
  "with prefetch: %s, an ordered key keeps its order through a failure, and only that uses an attempt",
  async (prefetch) => {
    const subscription = await fixture.pull({}, { ordered: true, retry: { delays: [millis(10)] } });
    await subscription.publish(...idsUpTo(20));
    let hasRun = false;
    const client = await clientBehind(async (_, response) => {
      const { deliveries } = fromBinary(PullDeliveriesResponseSchema, await (await response).clone().bytes());
      hasRun ||= deliveries.length > 1;
      return response;
    });
    const seen: string[] = [];
    const handler: ConsumeHandler = async ({ id }, { attempt }) => {
      await setImmediate();
      if (id === "e5" && attempt === 1) throw new Error("once");
      seen.push(`${id} ${attempt}`);
    };
    const consumer = startConsuming(client, subscription, handler, { prefetch });
    await subscription.until("e19", "DELIVERED");
    await consumer.stop();
    expect([seen, hasRun]).toEqual([
      idsUpTo(20).map((id) => `${id} ${id === "e5" ? 2 : 1}`),
      prefetch === true,
    ]);
  },
);

test("a lease that is lost to a blocked event loop is logged with the remedy", async () => {
  using logged = vi.spyOn(console, "error").mockReturnValue();
  const subscription = await fixture.pull({ lease: millis(1_000) });
  await subscription.publish("a");
  const handler: ConsumeHandler = (_, { signal }) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
    return once(signal, "abort");
  };
  const consumer = startConsuming(weir, subscription, handler, { onError: undefined });
  await expect
    .poll(() => logged.mock.calls.join())
    .toMatch(/deliveries\/\d+.*event loop was blocked for .* worker thread/);
  await consumer.stop();
});

test.each(["returns", "throws"])("a lease that ends just before its handler %s is reported", async (end) => {
  const subscription = await fixture.pull();
  await subscription.publish("a");
  const onError = vi.fn<() => void>();
  const handler: ConsumeHandler = async (_, { name }) => {
    await weir.deliveries.cancelDelivery({ name });
    void consumer.stop();
    if (end === "throws") throw new Error("no");
  };
  const consumer = startConsuming(weir, subscription, handler, { onError });
  await consumer.ended;
  expect(onError.mock.lastCall).toMatchObject([
    { message: expect.stringContaining("was cancelled") as string },
    {},
  ]);
});

test("a handler runs in its event's trace context", async () => {
  using _ = trackContext();
  const subscription = await fixture.pull();
  const callers = { a: createCaller(), untraced: undefined, b: createCaller("00") };
  for (const [id, caller] of Object.entries(callers))
    await within(caller, () => weir.publish({ source: subscription.source, type: "t", id }));
  const seen: Record<string, unknown> = {};
  const consumer = startConsuming(weir, subscription, ({ id }) => {
    const span = trace.getSpanContext(context.active());
    seen[id] = span ? [span.traceId, span.traceFlags, span.traceState?.serialize()] : "none";
  });
  await expect
    .poll(() => seen)
    .toEqual({
      a: [callers.a.traceId, 1, "vendor=opaque"],
      untraced: "none",
      b: [callers.b.traceId, 0, "vendor=opaque"],
    });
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
  await expect(weir.consume("any", () => {}, { prefetch: 100 as never })).rejects.toThrow("true or false");
  await expect(weir.consume("any", () => {}, { concurrency: 0 })).rejects.toThrow(RangeError);
});

test("the same client reaches the admin services", async () => {
  expect((await (await weir.admin()).consumers.listConsumers({})).consumers).toHaveLength(1);
});

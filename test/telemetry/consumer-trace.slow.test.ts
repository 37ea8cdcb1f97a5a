import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import {
  AlwaysOnSampler,
  InMemorySpanExporter,
  type ReadableSpan,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";

import { createWeirClient, PostponeDelivery, RejectDelivery, type WeirClient } from "../../sdk/index.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { createCaller, trackContext } from "../support/traced-caller.ts";
import { type OtlpSink, startOtlpSink } from "./otlp-sink.ts";

const ONE_RETRY = { retry: { delays: [millis(10)] } };
const stack = new AsyncDisposableStack();
/** Has the application's spans, and `sink` has Weir's. Both record every trace. */
const exporter = new InMemorySpanExporter();
const calledMethods = new Set<string>();
let sink: OtlpSink;
let fixture: DeliveryFixture;
let weir: WeirClient;

beforeAll(async () => {
  sink = stack.use(await startOtlpSink());
  fixture = stack.use(await startDeliveryFixture({ serve: true, env: { WEIR_OTLP_ENDPOINT: sink.url } }));
  stack.use(trackContext());
  const spanProcessors = [new SimpleSpanProcessor({ exporter })];
  trace.setGlobalTracerProvider(new TracerProvider({ sampler: new AlwaysOnSampler(), spanProcessors }));
  stack.defer(() => trace.disable());
  weir = createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    // Like an HTTP instrumentation, it asks the tracer for a span for every request.
    fetch(url, init) {
      const method = (url as string).split("/").at(-1)!;
      const span = trace.getTracer("http").startSpan(method, { kind: SpanKind.CLIENT });
      calledMethods.add(method);
      return fetch(url, init).finally(() => span.end());
    },
  });
});
beforeEach(() => {
  exporter.reset();
  calledMethods.clear();
});
afterAll(() => stack.disposeAsync());

const spansOf = (kind: SpanKind): ReadableSpan[] =>
  exporter.getFinishedSpans().filter((span) => span.kind === kind);

async function untilAttempts(count: number): Promise<ReadableSpan[]> {
  await expect.poll(() => spansOf(SpanKind.CONSUMER).length).toBe(count);
  return spansOf(SpanKind.CONSUMER);
}

it("gives each attempt a span, which has the handler's error, requests and events", async () => {
  class NoCustomer extends Error {}
  const subscription = await fixture.pull({}, ONE_RETRY);
  await subscription.publish({ id: "a", type: "order.placed" });
  const consumer = startConsuming(
    weir,
    subscription,
    async (_, { attempt }) => {
      if (attempt === 1) throw new NoCustomer("Not found");
      await weir.publish({ source: "/billing", type: "invoice.sent" });
    },
    { onError: () => trace.getTracer("app").startSpan("report").end() },
  );
  const [failed, succeeded] = (await untilAttempts(2)) as [ReadableSpan, ReadableSpan];
  await consumer.stop();

  const { name } = await subscription.delivery("a");
  const shared = {
    "messaging.system.name": "weir",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": subscription.name,
    "messaging.message.id": name,
    "cloudevents.event_id": "a",
    "cloudevents.event_type": "order.placed",
    "weir.subscription.name": subscription.name,
    "weir.delivery.name": name,
  };
  expect(failed.attributes).toEqual({ ...shared, "weir.attempt.number": 1, "error.type": "NoCustomer" });
  expect(failed.status).toEqual({ code: SpanStatusCode.ERROR, message: "Error: Not found" });
  expect(failed.events[0]!.attributes!["exception.stacktrace"]).toContain("consumer-trace");
  expect(succeeded.attributes).toEqual({ ...shared, "weir.attempt.number": 2 });
  expect(succeeded.status.code).toBe(SpanStatusCode.UNSET);
  expect(spansOf(SpanKind.INTERNAL)).toMatchObject([{ parentSpanContext: failed.spanContext() }]);
  expect(spansOf(SpanKind.CLIENT)).toMatchObject([{ parentSpanContext: succeeded.spanContext() }]);

  const [order, invoice] = await sink.until((spans) => {
    const sent = spans.filter(
      (span) => span.kind === "PRODUCER" && span.traceId === failed.spanContext().traceId,
    );
    return sent.length === 2 ? sent : undefined;
  });
  const publisher = { spanId: order!.spanId };
  for (const span of [failed, succeeded])
    expect(span).toMatchObject({
      name: `process ${subscription.name}`,
      parentSpanContext: publisher,
      links: [{ context: publisher }],
    });
  expect(invoice!.parentSpanId).toBe(succeeded.spanContext().spanId);
});

it("traces no background call, and counts no postponement as an error", async () => {
  const subscription = await fixture.pull({ lease: millis(3_000) }, { retry: { delays: [millis(600_000)] } });
  const thrown: Record<string, unknown> = {
    postponed: new PostponeDelivery({ delayMs: 600_000 }),
    rejected: new RejectDelivery("Invalid"),
    failed: undefined,
  };
  await subscription.publish(...Object.keys(thrown), "slow");
  const mayReturn = Promise.withResolvers<void>();
  const consumer = startConsuming(weir, subscription, ({ id }) => {
    if (id in thrown) throw thrown[id];
    return mayReturn.promise;
  });
  await expect.poll(() => calledMethods).toContain("ExtendLeases");
  const stopped = consumer.stop();
  mayReturn.resolve();
  await stopped;

  const outcomes = (await untilAttempts(4)).map(({ attributes, status }) => [
    attributes["cloudevents.event_id"],
    { code: status.code, type: attributes["error.type"], isPostponed: attributes["weir.delivery.postponed"] },
  ]);
  expect(Object.fromEntries(outcomes)).toEqual({
    postponed: { code: SpanStatusCode.UNSET, isPostponed: true },
    rejected: { code: SpanStatusCode.ERROR, type: "RejectDelivery" },
    failed: { code: SpanStatusCode.ERROR, type: "_OTHER" },
    slow: { code: SpanStatusCode.UNSET },
  });
  expect([...calledMethods].toSorted().join(" ")).toBe(
    "AckDeliveries ExtendLeases NackDeliveries PullDeliveries RejectDeliveries ReleaseDeliveries ReportConsumer",
  );
  expect.soft(spansOf(SpanKind.CLIENT).map(({ name }) => name)).toEqual([]);

  // A pull of the application's own continues its trace. Spans are exported in order, so any others arrive before it.
  const { headers, spanId } = createCaller();
  await weir.deliveries.pullDeliveries({ subscription: subscription.name }, { headers });
  const own = await sink.until((spans) => spans.find(({ parentSpanId }) => parentSpanId === spanId));
  expect(sink.spans.filter(({ name }) => calledMethods.has(name.split("/").at(-1)!))).toEqual([own]);
  expect(spansOf(SpanKind.CLIENT)).toMatchObject([{ name: "PullDeliveries" }]);
});

it("has a span for a handler that never returns", async () => {
  const subscription = await fixture.pull({ lease: millis(1_000) }, ONE_RETRY);
  await subscription.publish("a");
  const consumer = startConsuming(weir, subscription, () => new Promise(() => {}), { maxLeaseMs: 50 });
  expect((await untilAttempts(1)).map(({ status }) => status.message)).toEqual([
    "Error: The handler ran longer than maxLeaseMs (50 ms), and is abandoned.",
  ]);
  await consumer.stop();
});

it("gives a batch one span, which links to the traces of its events", async () => {
  const subscription = await fixture.pull();
  for (const id of ["a", "b"]) await subscription.publish(id);
  const stop = new AbortController();
  const handler = (): void => {
    trace.getTracer("app").startSpan("load").end();
    stop.abort();
  };
  await weir.consumeBatch(subscription.name, handler, { maxSize: 2, signal: stop.signal });
  const [span] = await untilAttempts(1);
  expect(span).toMatchObject({
    parentSpanContext: undefined,
    attributes: { "messaging.batch.message_count": 2 },
  });
  expect(new Set(span!.links.map(({ context }) => context.traceId)).size).toBe(2);
  expect(spansOf(SpanKind.INTERNAL)).toMatchObject([{ parentSpanContext: span!.spanContext() }]);
});

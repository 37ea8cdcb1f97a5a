import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, it } from "vitest";

import { createWeirClient } from "../../sdk/node.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Receiver, type Respond, startReceiver } from "../support/deliveries/receiver.ts";
import { messageOf, queueAt, startStandIn } from "../support/deliveries/sqs-stand-in.ts";
import { AS_WATCHED, type Application, createApplication, record } from "../support/outbox/application.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { type Caller, createCaller, trackContext, within } from "../support/traced-caller.ts";
import { type OtlpSink, type ReceivedSpan, startOtlpSink } from "./otlp-sink.ts";

const stack = new AsyncDisposableStack();
let sink: OtlpSink;
let shop: Application;
let fixture: DeliveryFixture;
beforeAll(async () => {
  sink = stack.use(await startOtlpSink());
  shop = stack.use(await createApplication());
  const env = {
    WEIR_OTLP_ENDPOINT: sink.url,
    WEIR_TRACE_SAMPLING: "0",
    WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
    WEIR_OUTBOX_POLL: "20ms",
  };
  fixture = stack.use(await startDeliveryFixture({ env }));
});
afterAll(() => stack.disposeAsync());

const receive = async (respond?: Respond): Promise<Receiver> => stack.use(await startReceiver(respond));
const traceParentOf = ({ traceId, spanId }: ReceivedSpan): string => `00-${traceId}-${spanId}-01`;

async function publish(source: string, id: string, { headers }: Caller): Promise<void> {
  const event = toMessage(sketch({ source, id, type: "order.placed" }));
  await fixture.clients.ingest.createEvent({ event }, { headers });
}

/** Waits for `count` spans of this name in a trace, and returns them in the order in which they ended. */
function spansOf({ traceId }: Caller, name: string, count = 1): Promise<ReceivedSpan[]> {
  return sink.until((spans) => {
    const found = spans.filter((span) => span.traceId === traceId && span.name === name);
    return found.length >= count ? found : undefined;
  });
}

/** Waits for the spans between the caller's and this one, and returns all of them as "service: name". */
async function pathTo(span: ReceivedSpan, caller: Caller): Promise<string[]> {
  const step = `${span.service}: ${span.name}`;
  if (span.parentSpanId === caller.spanId) return [step];
  const parent = await sink.until((spans) => spans.find(({ spanId }) => spanId === span.parentSpanId));
  return [...(await pathTo(parent, caller)), step];
}

it.concurrent("leads from a request to each attempt's answer, and exports no secret", async () => {
  const [caller, secret] = [createCaller(), randomBytes(8).toString("hex")];
  const receiver: Receiver = await receive((_, response) => {
    response.writeHead(receiver.requests.length === 1 ? 503 : 200).end(`body-${secret}`);
  });
  const { origin, port } = new URL(receiver.url);
  const hook = await fixture.webhook(
    { url: `${origin}/path-${secret}?key=${secret}`, headers: { authorization: `Bearer ${secret}` } },
    { retry: { delays: [millis(100)] } },
  );
  await publish(hook.source, "a", caller);

  const attempts = await spansOf(caller, "POST", 2);
  for (const attempt of attempts)
    expect(await pathTo(attempt, caller)).toEqual([
      "weir-server: weir.v1.IngestService/CreateEvent",
      `weir-server: send ${fixture.weir.topic}`,
      "weir-workers: POST",
    ]);
  const shared = {
    "http.request.method": "POST",
    "url.full": origin,
    "server.address": "127.0.0.1",
    "server.port": Number(port),
    "cloudevents.event_id": "a",
    "cloudevents.event_type": "order.placed",
    "weir.subscription.name": hook.name,
    "weir.delivery.name": (await hook.delivery("a")).name,
  };
  expect(attempts.map(({ attributes }) => attributes)).toEqual([
    { ...shared, "http.response.status_code": 503, "weir.attempt.outcome": "RETRYABLE", "error.type": "503" },
    {
      ...shared,
      "http.response.status_code": 200,
      "weir.attempt.outcome": "SUCCEEDED",
      "http.request.resend_count": 1,
    },
  ]);
  expect(attempts).toMatchObject([
    { kind: "CLIENT", traceState: "vendor=opaque", isError: true },
    { kind: "CLIENT", traceState: "vendor=opaque", isError: false },
  ]);
  expect(receiver.requests.map(({ headers }) => headers["traceparent"])).toEqual(attempts.map(traceParentOf));
  expect(String(Buffer.concat(sink.requests.map(({ body }) => body)))).not.toContain(secret);
});

it.concurrent("leads from a transaction through the relay to the receiver", async () => {
  const [caller, receiver] = [createCaller(), await receive()];
  const { source } = await fixture.webhook({ url: receiver.url });
  await record(shop.app, { id: "a", source, extensions: caller.headers });

  const [attempt] = await spansOf(caller, "POST");
  expect(await pathTo(attempt!, caller)).toEqual([
    "weir-workers: process outboxes/shop",
    `weir-workers: send ${fixture.weir.topic}`,
    "weir-workers: POST",
  ]);
  expect(await spansOf(caller, "process outboxes/shop")).toMatchObject([
    {
      kind: "CONSUMER",
      attributes: { "messaging.message.id": expect.stringMatching(/^outboxes\/shop\/entries\/\d+$/) },
      isError: false,
    },
  ]);
  const { headers, body } = receiver.requests[0]!;
  expect(headers["traceparent"]).toBe(traceParentOf(attempt!));
  // The event's own attributes stay as the producer recorded them.
  expect(JSON.parse(String(body))).toMatchObject(caller.headers);
});

it.concurrent("ends at the relay if the entry is rejected", async () => {
  const caller = createCaller();
  await record(shop.app, { id: "invalid", extensions: { ...AS_WATCHED, ...caller.headers, list: [1] } });
  expect(await spansOf(caller, "process outboxes/shop")).toMatchObject([
    { parentSpanId: caller.spanId, attributes: { "error.type": "rejected" }, isError: true },
  ]);
});

it.concurrent.for<[string, Respond]>([
  ["timeout", () => undefined],
  ["no_response", (_, response) => void response.destroy()],
])("marks an attempt without an answer as %s", async ([type, respond]) => {
  const [caller, { url }] = [createCaller(), await receive(respond)];
  const { source } = await fixture.webhook({ url, ...(type === "timeout" && { timeout: millis(1_000) }) });
  await publish(source, "a", caller);
  const [attempt] = await spansOf(caller, "POST");
  expect(attempt).toMatchObject({ attributes: { "error.type": type }, isError: true });
});

it.concurrent("leads to a message in a queue", async () => {
  const [caller, queue] = [createCaller(), stack.use(await startStandIn())];
  const queueUrl = new URL("/123456789012/orders", queue.url).href;
  const { source } = await fixture.subscribe(queueAt(queueUrl));
  await publish(source, "a", caller);
  const [attempt] = await spansOf(caller, "send orders");
  expect(attempt).toMatchObject({
    kind: "PRODUCER",
    attributes: { "messaging.system.name": "aws.sqs", "aws.sqs.queue.url": queueUrl },
    isError: false,
  });
  expect(messageOf(queue.requests[0]!).MessageAttributes["traceparent"]?.StringValue).toBe(
    traceParentOf(attempt!),
  );
});

it("passes on an unsampled context unchanged, and lends no trace to an event of the same batch", async () => {
  const [unsampled, sampled, receiver] = [createCaller("00"), createCaller(), await receive()];
  const hook = await fixture.webhook({ url: receiver.url, maxInFlight: 1 });
  const { source, name } = hook;
  // The dispatcher stays after its second delivery, and is then handed the next ones within the batch's span.
  for (const id of ["first", "second"]) {
    await hook.publish(id);
    await hook.until(id, "DELIVERED");
  }
  const before = sink.spans.length;
  await shop.app.query(
    `select weir.record_event('order.placed', $1, '{}', null, id, extensions)
    from (values ('untraced', null), ('unsampled', $2::jsonb), ('sampled', $3)) as event (id, extensions)`,
    [source, unsampled.headers, sampled.headers],
  );

  // The sampled event is sent last and spans are exported in order, so any span of the others has arrived by now.
  const [attempt] = await spansOf(sampled, "POST");
  expect(receiver.requests.map(({ eventId, headers }) => [eventId, headers["traceparent"]])).toEqual([
    ["first", undefined],
    ["second", undefined],
    ["untraced", undefined],
    ["unsampled", unsampled.headers["traceparent"]],
    ["sampled", traceParentOf(attempt!)],
  ]);
  const spans = sink.spans.slice(before);
  expect(spans.filter(({ traceId }) => traceId === unsampled.traceId)).toEqual([]);
  expect(spans.filter(({ name }) => name === "process outboxes/shop")).toHaveLength(1);
  expect(spans.filter(({ attributes }) => attributes["weir.subscription.name"] === name)).toEqual([attempt]);
});

it("leads from each of 20 concurrent calls of publish to its own webhook request", async () => {
  using _ = trackContext();
  const receiver = await receive();
  const hook = await fixture.webhook({ url: receiver.url });
  const client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  const callers = Array.from({ length: 20 }, (_, id) => (id % 5 === 4 ? undefined : createCaller()));
  await Promise.all(
    callers.map((caller, id) =>
      within(caller, () => client.publish({ source: hook.source, type: "order.placed", id: String(id) })),
    ),
  );

  for (const [id, caller] of callers.entries()) {
    await hook.until(String(id), "DELIVERED");
    const { headers, body } = receiver.requests.find(({ eventId }) => eventId === String(id))!;
    expect(headers["traceparent"]?.slice(3, 35)).toBe(caller?.traceId);
    expect(String(body)).not.toContain("traceparent");
  }
  const [attempt] = await spansOf(callers[1]!, "POST");
  expect(attempt!.traceState).toBe("vendor=opaque");
  expect(await pathTo(attempt!, callers[1]!)).toEqual([
    `weir-server: send ${fixture.weir.topic}`,
    "weir-workers: POST",
  ]);
});

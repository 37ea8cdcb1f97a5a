/** @module-tag both-logs */
import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { partitionFor } from "#core/partition-key.ts";
import { type Receipt } from "#gen/weir/v1/event_pb.ts";
import { CreateEventResponseSchema } from "#gen/weir/v1/ingest_pb.ts";
import { type ReceivedRecord } from "#event-log/log.ts";

import { createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage, toStructured } from "../support/server/events.ts";
import { readLog } from "../support/event-log.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Caller, createCaller } from "../support/traced-caller.ts";
import { type OtlpSink, type ReceivedSpan, startOtlpSink } from "./otlp-sink.ts";

const PROTOCOLS = ["Connect JSON", "Connect binary", "gRPC", "gRPC-Web", "HTTP"] as const;
const PARTITIONS = PROTOCOLS.length;
const KINDS = ["SERVER", "PRODUCER", "CONSUMER", "CLIENT"];
const CREATE_EVENT = "weir.v1.IngestService/CreateEvent";
const CONNECT = { "rpc.system.name": "connectrpc", "rpc.method": CREATE_EVENT };
const GRPC = { "rpc.system.name": "grpc", "rpc.method": CREATE_EVENT, "rpc.status_code": "OK" };
const SERVER_ATTRIBUTES = {
  "Connect JSON": CONNECT,
  "Connect binary": CONNECT,
  gRPC: GRPC,
  "gRPC-Web": GRPC,
  HTTP: {
    "http.request.method": "POST",
    "http.route": "/v1/events",
    "url.path": "/v1/events",
    "url.scheme": "http",
    "http.response.status_code": 200,
  },
};

let sink: OtlpSink;
let weir: Weir;
let token: string;
const stack = new AsyncDisposableStack();
beforeAll(async () => {
  sink = stack.use(await startOtlpSink());
  weir = stack.use(
    await startWeir({
      workers: true,
      env: {
        WEIR_OTLP_ENDPOINT: `${sink.url}/`,
        WEIR_TRACE_SAMPLING: "0",
        WEIR_WORKER_ROLES: "persist",
        // Longer than any test, so that an export to a silent endpoint never ends.
        OTEL_EXPORTER_OTLP_TIMEOUT: "600000",
        WEIR_TOPIC_EVENTS_PARTITIONS: String(PARTITIONS),
      },
    }),
  );
  token = await weir.token();
});
afterAll(() => stack.disposeAsync());

type EventSpans = readonly [
  server: ReceivedSpan,
  producer: ReceivedSpan,
  consumer: ReceivedSpan,
  transaction: ReceivedSpan,
];

/** The spans of an event that was alone in its batch. */
async function spansOf({ traceId }: Caller): Promise<EventSpans> {
  return await sink.until((spans) => {
    const mine = spans.filter((span) => span.traceId === traceId);
    const [server, producer, consumer, transaction, ...others] = KINDS.flatMap((kind) =>
      mine.filter((span) => span.kind === kind),
    );
    expect(others).toEqual([]);
    if (!server || !producer || !consumer || !transaction) return undefined;
    return [server, producer, consumer, transaction];
  });
}

async function recordOf(id: string): Promise<ReceivedRecord> {
  const records = await readLog(weir, weir.topic);
  const found = records.find(({ headers }) => headerOf(headers, "ce_id") === id);
  if (found === undefined) throw new Error(`There is no record of event ${id}`);
  return found;
}

function headerOf(headers: ReceivedRecord["headers"], name: string): string | undefined {
  const value = headers.find(([other]) => other === name)?.[1];
  return value ? Buffer.from(value).toString() : undefined;
}

async function rowOf(id: string): Promise<{ trace_parent: string | null; trace_state: string | null }> {
  const client = new pg.Client({ connectionString: weir.databaseUrl });
  await client.connect();
  try {
    const { rows } = await client.query("select trace_parent, trace_state from events.event where id = $1", [
      id,
    ]);
    return rows[0] as Awaited<ReturnType<typeof rowOf>>;
  } finally {
    await client.end();
  }
}

/** Returns a source that maps to this partition, so that its events never share a batch with another source's. */
function sourceFor(partition: number): string {
  for (let i = 0; ; i++) if (partitionFor(`/source/${i}`, PARTITIONS) === partition) return `/source/${i}`;
}

interface Sent {
  readonly caller: Caller;
  readonly id: string;
  readonly position: { readonly partition: number; readonly offset: bigint };
}

function positionOf(receipt: Receipt | undefined): Sent["position"] {
  if (receipt?.position === undefined) throw new Error("The response has no receipt");
  return receipt.position;
}

/** Sends an event that is alone in its partition. */
async function send(protocol: (typeof PROTOCOLS)[number]): Promise<Sent> {
  const [caller, event] = [createCaller(), sketch({ source: sourceFor(PROTOCOLS.indexOf(protocol)) })];
  const { id = "" } = event.attributes;
  if (protocol === "HTTP") {
    const { headers, body } = toStructured(event);
    const response = await fetch(`${weir.baseUrl}/v1/events`, {
      method: "POST",
      headers: { ...headers, ...caller.headers, authorization: `Bearer ${token}` },
      body,
    });
    const { receipt } = fromJson(CreateEventResponseSchema, (await response.json()) as JsonValue);
    return { caller, id, position: positionOf(receipt) };
  }
  const { ingest } = createClients(weir.baseUrl, token, protocol, caller.headers);
  const { receipt } = await ingest.createEvent({ event: toMessage(event) });
  return { caller, id, position: positionOf(receipt) };
}

let sent: readonly Sent[];
const rejected: Caller[] = [];

describe("an event", () => {
  beforeAll(async () => {
    sent = await Promise.all(PROTOCOLS.map(send));
  });

  it.each(PROTOCOLS)(
    "sent by %s has one trace from the client to the transaction of its row",
    async (protocol) => {
      const { caller, id, position } = sent[PROTOCOLS.indexOf(protocol)]!;
      const [server, producer, consumer, transaction] = await spansOf(caller);
      expect(server).toMatchObject({
        service: "weir-server",
        parentSpanId: caller.spanId,
        traceState: "vendor=opaque",
        name: protocol === "HTTP" ? "POST /v1/events" : CREATE_EVENT,
        attributes: SERVER_ATTRIBUTES[protocol],
        isError: false,
      });

      expect(producer).toMatchObject({
        service: "weir-server",
        parentSpanId: server.spanId,
        name: `send ${weir.topic}`,
        isError: false,
      });
      // The offset is known only from the acknowledgement, so this also proves that the span ends after that.
      expect(producer.attributes).toEqual({
        "messaging.system.name": weir.eventLog === "kafka" ? "kafka" : "postgresql",
        "messaging.operation.name": "send",
        "messaging.operation.type": "send",
        "messaging.destination.name": weir.topic,
        "messaging.destination.partition.id": String(position.partition),
        "messaging.message.body.size": 0,
        "kafka.offset": Number(position.offset),
      });

      const traceParent = `00-${caller.traceId}-${producer.spanId}-01`;
      const { headers } = await recordOf(id);
      expect(headerOf(headers, "traceparent")).toBe(traceParent);
      expect(headerOf(headers, "tracestate")).toBe("vendor=opaque");

      expect(consumer).toMatchObject({
        service: "weir-workers",
        parentSpanId: producer.spanId,
        name: `process ${weir.topic}`,
        links: [{ traceId: caller.traceId, spanId: producer.spanId }],
        isError: false,
      });
      expect(consumer.attributes).toMatchObject({
        "messaging.destination.partition.id": String(position.partition),
        "messaging.batch.message_count": 1,
        "kafka.offset": Number(position.offset),
      });

      const database = new URL(weir.databaseUrl).pathname.slice(1);
      expect(transaction).toMatchObject({
        service: "weir-workers",
        parentSpanId: consumer.spanId,
        name: `TRANSACTION ${database}`,
        attributes: { "db.system.name": "postgresql", "db.namespace": database },
        isError: false,
      });
      expect(await rowOf(id)).toEqual({ trace_parent: traceParent, trace_state: "vendor=opaque" });

      expectWithin(producer, server);
      expectWithin(transaction, consumer);
    },
  );
});

/** Spans start on a whole millisecond but end by a finer clock, so an inner span may seem to outlast the outer one. */
const CLOCK_NS = 1_000_000n;

function expectWithin(inner: ReceivedSpan, outer: ReceivedSpan): void {
  expect(inner.start).toBeGreaterThanOrEqual(outer.start);
  expect(inner.end).toBeGreaterThanOrEqual(inner.start);
  expect(inner.end).toBeLessThan(outer.end + CLOCK_NS);
}

it("records why a request was rejected, and marks only server errors as span errors", async () => {
  const [sender, ours] = [createCaller(), createCaller()];
  rejected.push(sender, ours);
  const connect = createClients(weir.baseUrl, token, "Connect binary", sender.headers);
  await rejectionOf(connect.ingest.createEvent({ event: toMessage(sketch({ time: undefined })) }));
  const grpc = createClients(weir.baseUrl, token, "gRPC", ours.headers);
  await rejectionOf(grpc.ingest.createEvent({ event: toMessage(sketch()), waitFor: 3 }));

  const spanOf = async ({ traceId }: Caller): Promise<ReceivedSpan> =>
    await sink.until((spans) => spans.find((span) => span.traceId === traceId));
  const theirs = await spanOf(sender);
  expect(theirs.attributes).toMatchObject({
    "rpc.status_code": "invalid_argument",
    "weir.reason": "INVALID_ATTRIBUTES",
  });
  expect(theirs.isError).toBe(false);
  expect(await spanOf(ours)).toMatchObject({
    attributes: {
      "rpc.status_code": "UNIMPLEMENTED",
      "error.type": "UNIMPLEMENTED",
      "weir.reason": "STAGE_UNSUPPORTED",
    },
    isError: true,
  });
});

it("records no spans for unsampled requests or unauthenticated routes", async () => {
  const [unsampled, anybody, sampled] = [createCaller("00"), createCaller(), createCaller()];
  for (const path of ["/healthz", "/readyz"])
    await fetch(`${weir.baseUrl}${path}`, { headers: anybody.headers });
  // Keep the sampled event in its own batch, because a mixed batch would start a new trace.
  const inPartition = (partition: number): ReturnType<typeof sketch> =>
    sketch({ source: sourceFor(partition) });
  const [theirs, own, other] = [inPartition(0), inPartition(0), inPartition(1)];
  const ingestOf = (caller?: Caller) =>
    createClients(weir.baseUrl, token, "Connect binary", caller?.headers).ingest;
  await ingestOf(unsampled).createEvent({ event: toMessage(theirs) });
  await ingestOf().createEvent({ event: toMessage(own) });
  await ingestOf(sampled).createEvent({ event: toMessage(other) });
  await sink.until((spans) => spans.find(({ traceId }) => traceId === sampled.traceId));

  // Their trace context is passed on unchanged.
  const traceParentOf = async ({ attributes }: typeof own): Promise<string | undefined> =>
    headerOf((await recordOf(attributes["id"] ?? "")).headers, "traceparent");
  expect(await traceParentOf(theirs)).toBe(unsampled.headers["traceparent"]);
  expect(await traceParentOf(own)).toBeUndefined();
  // Spans are sent in order, so any span of the earlier requests would have arrived by now.
  const callers = new Set(
    [...sent.map(({ caller }) => caller), ...rejected, sampled].map(({ traceId }) => traceId),
  );
  expect(sink.spans.filter(({ traceId }) => !callers.has(traceId))).toEqual([]);
});

const storeSpanOf = ({ traceId }: Caller): Promise<ReceivedSpan> =>
  sink.until((spans) => spans.find((span) => span.traceId === traceId && span.kind === "INTERNAL"));

it("gives each event of a batch a span for storing it, with its outcome, in its producer's trace", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "Connect binary");
  const fresh = Array.from({ length: 18 }, () => sketch({ source: "/batch", subject: "one" }));
  const [first] = fresh;
  const events = [...fresh, first!, sketch({ ...first!.attributes, type: "changed" })].map(toMessage);
  const callers = events.map(() => createCaller());
  await ingest.batchCreateEvents({ events, traceContexts: callers.map(({ headers }) => headers) });

  const spans = await Promise.all(callers.map(storeSpanOf));
  expect(spans.map(({ attributes }) => attributes["weir.store.outcome"])).toEqual([
    ...fresh.map(() => "written"),
    "duplicate",
    "conflict",
  ]);
  expect(spans.map(({ attributes }) => attributes["cloudevents.event_id"])).toEqual(
    events.map(({ id }) => id),
  );
  const publish = await sink.until((all) => all.find(({ spanId }) => spanId === spans[0]!.parentSpanId));
  expect(publish).toMatchObject({ kind: "PRODUCER", parentSpanId: callers[0]!.spanId });
});

it("links each event that has its own trace to the call's span, and starts no trace for the others", async () => {
  const [request, first, second] = [createCaller(), createCaller(), createCaller()];
  const { ingest } = createClients(weir.baseUrl, token, "Connect binary", request.headers);
  const events = [sketch(), sketch(), sketch()].map(toMessage);
  await ingest.batchCreateEvents({ events, traceContexts: [{}, first.headers, second.headers] });

  const childOf = ({ spanId }: Caller) =>
    sink.until((spans) => spans.find(({ parentSpanId }) => parentSpanId === spanId));
  const { name, traceId, spanId } = await childOf(request);
  expect(name).toBe("weir.v1.IngestService/BatchCreateEvents");
  for (const caller of [first, second])
    expect(await childOf(caller)).toMatchObject({ kind: "PRODUCER", links: [{ traceId, spanId }] });
  expect(headerOf((await recordOf(events[0]!.id)).headers, "traceparent")).toBeUndefined();
});

it("continues the trace in an event's extension, unless its request names one", async () => {
  await using sampling = await startWeir({
    env: { WEIR_OTLP_ENDPOINT: `${sink.url}/`, WEIR_TRACE_SAMPLING: "1" },
  });
  const key = await sampling.token();
  const [overHttp, overRpc, ofRequest, ignored] = [
    createCaller(),
    createCaller(),
    createCaller(),
    createCaller(),
  ];
  const eventOf = ({ headers }: Caller) => sketch({ traceparent: headers["traceparent"] });
  for (const [event, own] of [
    [eventOf(overHttp), {}],
    [eventOf(ignored), ofRequest.headers],
  ] as const) {
    const { headers, body } = toStructured(event);
    await fetch(`${sampling.baseUrl}/v1/events`, {
      method: "POST",
      headers: { ...headers, ...own, authorization: `Bearer ${key}` },
      body,
    });
  }
  await createClients(sampling.baseUrl, key).ingest.createEvent({ event: toMessage(eventOf(overRpc)) });

  const traces = (await readLog(sampling, sampling.topic)).map(
    ({ headers }) => headerOf(headers, "traceparent")!.split("-")[1],
  );
  expect(new Set(traces)).toEqual(new Set([overHttp, overRpc, ofRequest].map(({ traceId }) => traceId)));
});

it("counts the spans", async () => {
  const page = await weir.metrics();
  expect(Number(/^weir_trace_spans_total\{outcome="exported"\} (\d+)$/m.exec(page)?.[1])).toBeGreaterThan(0);
});

it("blocks neither requests nor shutdown while the endpoint does not respond", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "gRPC", createCaller().headers);
  const send = async (): Promise<boolean> =>
    (await ingest.createEvent({ event: toMessage(sketch()) })).receipt !== undefined;
  const exportStarted = sink.stopResponding();
  await send();
  await exportStarted;
  // A request that waited for the pending export would never return.
  expect(await Promise.all(Array.from({ length: 50 }, send))).not.toContain(false);
  const page = await weir.metrics();
  expect(page).not.toContain('weir_trace_spans_total{outcome="failed"}');

  await weir.server.stop();
  expect(weir.server.exit()).toEqual({ code: 0, signal: null });
  expect(weir.log().map(({ message }) => message)).toContain("The last spans could not be sent");
});

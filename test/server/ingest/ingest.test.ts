/** @module-tag both-logs */
import { Readable } from "node:stream";
import { create } from "@bufbuild/protobuf";
import { AnySchema } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type CloudEvent_CloudEventAttributeValue as AttributeValue } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { decodeRecord } from "#event-log/record.ts";

import { weirErrorOf } from "../../../sdk/index.ts";
import { readLog } from "../../support/event-log.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, PROTOCOLS, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toBinaryMode, toJsonBatch, toMessage, toStructured } from "../../support/server/events.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.write", sub: "shop@example.com" });
});
afterAll(() => weir[Symbol.asyncDispose]());

const TRACE_PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/** The records of one event in the topic, in order. */
async function recordsOf(id: string): Promise<ReceivedRecord[]> {
  const records = await readLog(weir, weir.topic);
  return records.filter(({ headers }) =>
    headers.some(([name, value]) => name === "ce_id" && value?.toString() === id),
  );
}

function headersOf({ headers }: ReceivedRecord): Record<string, string | undefined> {
  return Object.fromEntries(headers.map(([name, value]) => [name, value?.toString()]));
}

describe.each(PROTOCOLS)("CreateEvent by %s", (protocol) => {
  test("returns the position at which the event was written", async () => {
    const { ingest } = createClients(weir.baseUrl, token, protocol, {
      traceparent: TRACE_PARENT,
      tracestate: "rojo=00f067aa0ba902b7",
    });
    const source = `/shop/${protocol.replace(/\W/g, "-")}`;
    const event = sketch(
      { source, subject: "ö 1", datacontenttype: "application/json", ext: "x,y" },
      '{"n":1.0}',
    );
    const before = Date.now();
    const { receipt } = await ingest.createEvent({ event: toMessage(event), waitFor: Stage.ACCEPTED });
    const after = Date.now();

    const { id = "", time = "" } = event.attributes;
    const [record, ...others] = await recordsOf(id);
    expect(others).toEqual([]);
    const acceptTime =
      Number(receipt?.acceptTime?.seconds) * 1_000 + Number(receipt?.acceptTime?.nanos) / 1e6;
    expect(receipt).toMatchObject({
      name: `events/${encodeURIComponent(source)}:${id}`,
      partitionKey: `${source}#ö 1`,
      position: { topic: weir.topic, partition: record?.partition, offset: record?.offset },
      stage: Stage.ACCEPTED,
      deadLetter: "",
    });
    expect(acceptTime).toBeGreaterThanOrEqual(before);
    expect(acceptTime).toBeLessThanOrEqual(after);

    expect(record).toMatchObject({ timestamp: acceptTime, value: Buffer.from('{"n":1.0}') });
    expect(record?.key?.toString()).toBe(`${source}#ö 1`);
    expect(headersOf(record!)).toEqual({
      ce_specversion: "1.0",
      ce_id: id,
      ce_source: source,
      ce_type: "com.example.tested",
      ce_subject: "ö 1",
      ce_time: time,
      ce_ext: "x,y",
      "content-type": "application/json",
      "weir-principal": "shop@example.com",
      "weir-accept-time": new Date(acceptTime).toISOString(),
      traceparent: TRACE_PARENT,
      tracestate: "rojo=00f067aa0ba902b7",
    });
  });
});

test("every protocol writes the same record", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const source = "/same";
  const event = sketch(
    { source, datacontenttype: "application/json", tags: "a,b", ext: "ü%" },
    '{"b":1, "a":[2]}\n',
  );
  // In structured mode, whitespace around a JSON value is not part of it.
  const bare = { ...event, data: '{"b":1, "a":[2]}' };
  await ingest.createEvent({ event: toMessage(bare) });
  for (const { headers, body } of [toStructured(bare), toBinaryMode(bare)]) {
    const response = await fetch(`${weir.baseUrl}/v1/events`, {
      method: "POST",
      headers: { ...headers, authorization: `Bearer ${token}` },
      body,
    });
    expect(response.status).toBe(200);
  }
  const records = await recordsOf(event.attributes["id"]!);
  expect(records).toHaveLength(3);
  const [first, ...others] = records.map((record) => {
    const { "weir-accept-time": _, ...headers } = headersOf(record);
    return {
      key: record.key?.toString(),
      value: record.value?.toString(),
      headers,
      partition: record.partition,
    };
  });
  for (const other of others) expect(other).toEqual(first);
});

test("attributes of every type, and binary data, are written in canonical form", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "gRPC");
  const message = toMessage(sketch());
  const put = (name: string, attr: AttributeValue["attr"]): void => {
    message.attributes[name] = { $typeName: "io.cloudevents.v1.CloudEvent.CloudEventAttributeValue", attr };
  };
  put("bool", { case: "ceBoolean", value: false });
  put("int", { case: "ceInteger", value: -5 });
  put("bytes", { case: "ceBytes", value: new Uint8Array([0xff, 0xee]) });
  put("uri", { case: "ceUri", value: "https://example.com/a" });
  put("uriref", { case: "ceUriRef", value: "../b" });
  message.data = { case: "binaryData", value: new Uint8Array([0xff, 0x00, 0xfe]) };
  await ingest.createEvent({ event: message });
  const [record] = await recordsOf(message.id);
  expect(headersOf(record!)).toMatchObject({
    ce_bool: "false",
    ce_int: "-5",
    ce_bytes: "/+4=",
    ce_uri: "https://example.com/a",
    ce_uriref: "../b",
  });
  expect(new Uint8Array(record!.value!)).toEqual(new Uint8Array([0xff, 0x00, 0xfe]));
});

test("a protobuf payload keeps its type", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "gRPC");
  const message = toMessage(sketch());
  const typeUrl = "type.googleapis.com/shop.Order";
  message.data = { case: "protoData", value: create(AnySchema, { typeUrl, value: new Uint8Array([8, 1]) }) };
  await ingest.createEvent({ event: message });
  const [record] = await recordsOf(message.id);
  const decoded = decodeRecord(record!);
  expect(decoded.ok && decoded.value.event.data).toEqual({ bytes: Buffer.from([8, 1]), protoType: typeUrl });
});

test("absent data and empty data stay distinct", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const [without, empty] = [toMessage(sketch()), toMessage(sketch({}, ""))];
  await Promise.all([without, empty].map((event) => ingest.createEvent({ event })));
  expect((await recordsOf(without.id))[0]?.value).toBeNull();
  expect((await recordsOf(empty.id))[0]?.value).toEqual(Buffer.alloc(0));
});

test("a time keeps its original text if the format carries text", async () => {
  const text = new Date().toISOString().replace("Z", "5+00:00");
  const { headers, body } = toStructured(sketch({ id: "time-as-text", time: text }));
  await fetch(`${weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: { ...headers, authorization: `Bearer ${token}` },
    body,
  });
  const [record] = await recordsOf("time-as-text");
  expect(headersOf(record!)["ce_time"]).toBe(text);
  expect(parseTimestamp(text)?.nanos).toBeGreaterThan(0);
});

test("a duplicate is acknowledged again", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const event = toMessage(sketch());
  const [first, second] = [await ingest.createEvent({ event }), await ingest.createEvent({ event })];
  expect(second.receipt?.name).toBe(first.receipt?.name);
  expect(second.receipt?.position?.offset).toBeGreaterThan(first.receipt!.position!.offset);
});

test("events with one key, sent one after another, keep their order", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const offsets: bigint[] = [];
  for (let index = 0; index < 20; index += 1) {
    const { receipt } = await ingest.createEvent({ event: toMessage(sketch({ source: "/ordered" })) });
    offsets.push(receipt!.position!.offset);
  }
  expect(offsets).toEqual(offsets.toSorted((a, b) => Number(a - b)));
});

test("an invalid trace context is dropped and the event is still accepted", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "Connect JSON", {
    traceparent: "00-0-0-0",
    tracestate: "a=b",
  });
  const event = toMessage(sketch());
  await ingest.createEvent({ event });
  expect(headersOf((await recordsOf(event.id))[0]!)).not.toHaveProperty("traceparent");
});

test("accepted events are counted in the metrics", async () => {
  const page = await weir.metrics();
  const accepted = (protocol: string): number =>
    Number(
      new RegExp(
        `^weir_ingest_events_total\\{protocol="${protocol}",outcome="accepted"\\} (\\d+)$`,
        "m",
      ).exec(page)?.[1],
    );
  expect(accepted("rpc")).toBeGreaterThan(20);
  expect(accepted("http")).toBeGreaterThan(2);
  expect(page).toContain('weir_ingest_event_size_bucket{protocol="rpc",le="256"}');
});

describe("a trace context beside an event", () => {
  const request = { traceparent: TRACE_PARENT, tracestate: "of=request" };
  const own = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-00`, tracestate: "of=event" };
  const traceContexts = [own, { ...own, tracestate: "a=\0" }, {}, { ...own, traceparent: "00-0-0-0" }];
  const expected = [own, { traceparent: own.traceparent }, {}, {}];
  const contextOf = async ({ id }: { id: string }): Promise<object> => {
    const { traceparent, tracestate } = headersOf((await recordsOf(id))[0]!);
    return { traceparent, tracestate };
  };

  test.each(["Connect binary", "Connect JSON"] as const)(
    "replaces that of a batch by %s",
    async (protocol) => {
      const { ingest } = createClients(weir.baseUrl, token, protocol, request);
      const [events, plain] = [traceContexts.map(() => toMessage(sketch())), toMessage(sketch())];
      await ingest.batchCreateEvents({ events, traceContexts });
      await ingest.batchCreateEvents({ events: [plain] });
      expect(await Promise.all([...events, plain].map(contextOf))).toEqual([...expected, request]);
    },
  );

  test("replaces that of a stream", async () => {
    const { ingest } = createClients(weir.baseUrl, token, "gRPC", request);
    const requests = [...traceContexts, undefined].map((traceContext, index) => ({
      sequence: BigInt(index + 1),
      event: toMessage(sketch()),
      traceContext,
    }));
    await Array.fromAsync(
      ingest.streamEvents(
        (async function* () {
          yield* requests;
        })(),
      ),
    );
    expect(await Promise.all(requests.map(({ event }) => contextOf(event)))).toEqual([...expected, request]);
  });

  test.each([3, 5])("fails a batch that has 4 of them for %i events", async (length) => {
    const { ingest } = createClients(weir.baseUrl, token, "Connect binary");
    const events = Array.from({ length }, () => toMessage(sketch()));
    expect(await ingest.batchCreateEvents({ events, traceContexts }).catch(weirErrorOf)).toMatchObject({
      reason: "INVALID_REQUEST",
      violations: [{ field: "trace_contexts" }],
    });
    expect(await recordsOf(events[0]!.id)).toEqual([]);
  });
});

test.each(["Connect binary", "Connect JSON", "gRPC"] as const)(
  "Idempotency-Key applies to CreateEvent in %s",
  async (protocol) => {
    const ingest = (key: string) =>
      createClients(weir.baseUrl, token, protocol, { "Idempotency-Key": key }).ingest;
    const event = toMessage(sketch());
    await ingest(protocol).createEvent({ event });
    const headers = (await readLog(weir, weir.topic)).flatMap((record) => record.headers);
    expect(headers.map(([name, value]) => [name, value?.toString()])).toContainEqual([
      "ce_weiridempotencykey",
      protocol,
    ]);
    const invalid = { violations: [{ field: "idempotency-key" }] };
    expect(await rejectionOf(ingest('"').createEvent({ event }))).toMatchObject(invalid);
    expect(await ingest('"').validateEvent({ event })).toMatchObject(invalid);
  },
);

test("with Idempotency-Key, each event of a batch or a stream needs a key of its own", async () => {
  const header = { "Idempotency-Key": "k" };
  const [keyed, bare] = [sketch({ weiridempotencykey: "own" }), sketch()];
  const refusal = /event 2 .*weiridempotencykey/;
  const { headers, body } = toJsonBatch([keyed, bare]);
  const response = await fetch(`${weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, ...headers, ...header },
    body,
  });
  expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(refusal)]);
  const events = [toMessage(keyed), toMessage(bare)];
  const ingest = (protocol: "gRPC" | "Connect binary") =>
    createClients(weir.baseUrl, token, protocol, header).ingest;
  for (const protocol of ["gRPC", "Connect binary"] as const)
    await expect(ingest(protocol).batchCreateEvents({ events })).rejects.toThrow(refusal);
  const logged = (await readLog(weir, weir.topic)).flatMap((record) => record.headers);
  expect(logged.map(([, value]) => value?.toString())).not.toContain(keyed.attributes["id"]);

  const receipt = { outcome: { case: "receipt" } };
  expect(await ingest("gRPC").batchCreateEvents({ events: [events[0]!] })).toMatchObject({
    results: [receipt],
  });
  const responses: unknown[] = [];
  const requests = events.map((event, index) => ({ sequence: BigInt(index + 1), event }));
  await expect(async () => {
    for await (const each of ingest("gRPC").streamEvents(Readable.from(requests))) responses.push(each);
  }).rejects.toThrow(refusal);
  expect(responses).toMatchObject([{}, { sequence: 1n, ...receipt }]);
});

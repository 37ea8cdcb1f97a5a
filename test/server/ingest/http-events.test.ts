/** @module-tag both-logs */
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { connect } from "node:net";
import { brotliCompressSync, constants, deflateSync, gzipSync } from "node:zlib";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type ReceivedRecord } from "#event-log/log.ts";

import { readLog } from "../../support/event-log.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { httpRejectionOf } from "../../support/server/clients.ts";
import {
  sketch,
  type Sketch,
  toBinaryMode,
  toJsonBatch,
  toStructured,
  toStructuredProtobuf,
} from "../../support/server/events.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir({ env: { WEIR_READ_LIMIT: "2MiB", WEIR_CORS_ORIGINS: "https://console.example" } });
  token = await weir.token({ scope: "events.write" });
});
afterAll(() => weir[Symbol.asyncDispose]());

interface Post {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array<ArrayBuffer> | ReadableStream;
}

function post({ headers, body }: Post, path = "/v1/events"): Promise<Response> {
  const authorized = { authorization: `Bearer ${token}`, ...headers };
  const init = { method: "POST", headers: authorized, body, duplex: "half" } as const;
  return fetch(`${weir.baseUrl}${path}`, init);
}

async function recordOf(id: string): Promise<ReceivedRecord | undefined> {
  const records = await readLog(weir, weir.topic);
  return records.find(({ headers }) =>
    headers.some(([name, value]) => name === "ce_id" && value?.toString() === id),
  );
}

/** Posts with the headers exactly as given. fetch would join repeated ones. */
async function rawPost(headers: readonly string[], body: string): Promise<Response> {
  const { hostname, port } = new URL(weir.baseUrl);
  const all = [
    "host",
    hostname,
    "authorization",
    `Bearer ${token}`,
    "content-length",
    String(body.length),
    ...headers,
  ];
  const request = httpRequest({
    hostname,
    port,
    method: "POST",
    path: "/v1/events",
    headers: all,
    agent: false,
  });
  request.end(body);
  const [response] = (await once(request, "response")) as [import("node:http").IncomingMessage];
  const chunks = await response.toArray();
  return new Response(Buffer.concat(chunks as Buffer[]), { status: response.statusCode ?? 0 });
}

describe("an event is accepted", () => {
  test("in structured mode, with the JSON response of CreateEvent", async () => {
    const event = sketch({ source: "/a:b", subject: "x" }, '{"z": 1.0}');
    const response = await post(toStructured(event));
    expect(response.status).toBe(200);
    expect(response.headers.get("content-type")).toBe("application/json");
    const { receipt } = (await response.json()) as { receipt: Record<string, unknown> };
    const id = event.attributes["id"]!;
    expect(receipt).toEqual({
      name: `events/%2Fa%3Ab:${id}`,
      partitionKey: "/a:b#x",
      position: expect.objectContaining({ topic: weir.topic }) as unknown,
      stage: "STAGE_ACCEPTED",
      acceptTime: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{3})?Z$/) as unknown,
    });
    const record = await recordOf(id);
    expect(record?.value?.toString()).toBe('{"z": 1.0}');
    const position = { topic: weir.topic, partition: record?.partition, offset: String(record?.offset) };
    // Protobuf JSON omits zeros.
    expect({ partition: 0, offset: "0", ...(receipt["position"] as object) }).toEqual(position);
  });

  test("in structured mode as protobuf, keeping its type and bytes", async () => {
    const event = sketch({ id: "in-protobuf", source: "/a:b", partitionkey: "k" }, "\u0000ü");
    const response = await post(toStructuredProtobuf(event));
    expect(response.status).toBe(200);
    expect(await response.json()).toMatchObject({
      receipt: { name: "events/%2Fa%3Ab:in-protobuf", partitionKey: "k" },
    });
    const record = await recordOf("in-protobuf");
    expect([String(record?.key), record?.value?.toString()]).toEqual(["k", "\u0000ü"]);
  });

  test("in binary mode, with its attributes percent-decoded and its body unchanged", async () => {
    const bytes = new Uint8Array([0, 255, 10, 13]);
    const { headers } = toBinaryMode(
      sketch({ id: "binary", subject: "Ā €\u{1f600}", datacontenttype: "image/png" }),
    );
    expect((await post({ headers, body: bytes })).status).toBe(200);
    const record = await recordOf("binary");
    expect(new Uint8Array(record!.value!)).toEqual(bytes);
    const subject = record?.headers.find(([name]) => name === "ce_subject")?.[1];
    expect(subject?.toString()).toBe("Ā €\u{1f600}");
  });

  test.each([
    ["gzip", gzipSync],
    ["br", brotliCompressSync],
  ] as const)("in a body compressed with %s", async (coding, compress) => {
    const event = toStructured(sketch({ id: `in-${coding}` }, '"zipped"'));
    const headers = { ...event.headers, "content-encoding": coding };
    expect((await post({ headers, body: compress(event.body) })).status).toBe(200);
    expect((await recordOf(`in-${coding}`))?.value?.toString()).toBe('"zipped"');
  });

  test("in chunks", async () => {
    const { headers, body } = toStructured(sketch({ id: "chunked" }));
    const middle = body.length / 2;
    const chunks = [body.slice(0, middle), body.slice(middle)].map((part) => new TextEncoder().encode(part));
    expect((await post({ headers, body: ReadableStream.from(chunks) })).status).toBe(200);
    expect(await recordOf("chunked")).toBeDefined();
  });

  test("from a browser, with any attribute names", async () => {
    const requested = "authorization,ce-id,ce-anything,content-type,idempotency-key";
    const preflight = await fetch(`${weir.baseUrl}/v1/events`, {
      method: "OPTIONS",
      headers: {
        origin: "https://console.example",
        "access-control-request-method": "POST",
        "access-control-request-headers": requested,
      },
    });
    expect(preflight.headers.get("access-control-allow-origin")).toBe("https://console.example");
    expect(preflight.headers.get("access-control-allow-headers")).toBe(requested);
  });
});

test("a request for a preview in the URL is rejected, and publishes nothing", async () => {
  const event = sketch();
  for (const request of [toStructured(event), toJsonBatch([event])]) {
    const response = await post(request, "/v1/events?dryRun=true");
    expect([response.status, await response.text()]).toEqual([
      400,
      expect.stringContaining("/v1/events:validate"),
    ]);
  }
  expect(await recordOf(event.attributes["id"]!)).toBeUndefined();
});

describe("the header Idempotency-Key", () => {
  test.each([
    ["is taken as it is", toBinaryMode, "100% a", undefined, "100% a"],
    ["may be a quoted string", toStructured, String.raw`"a \"b\""`, undefined, 'a "b"'],
    ["gives way to the event's own key", toStructuredProtobuf, '"', "own", "own"],
    ["gives way to the keys of a batch", (event: Sketch) => toJsonBatch([event]), "a", "own", "own"],
  ])("%s", async (_, encode, header, weiridempotencykey, expected) => {
    const event = sketch({ weiridempotencykey });
    const { headers, body } = encode(event);
    expect((await post({ headers: { ...headers, "Idempotency-Key": header }, body })).status).toBe(200);
    const record = await recordOf(event.attributes["id"]!);
    expect(record!.headers.find(([name]) => name === "ce_weiridempotencykey")?.[1]?.toString()).toBe(
      expected,
    );
  });

  test.each([
    [[""], 400, "is empty"],
    [['"a'], 400, "not a valid quoted string"],
    [["é"], 400, "only printable ASCII"],
    [["a", "b"], 400, "more than once"],
    [["k".repeat(257)], 413, "the limit is 256"],
  ])("is named in the error if it is invalid (%#)", async (values, status, problem) => {
    const { headers, body } = toStructured(sketch());
    const sent = [...Object.entries(headers).flat(), ...values.flatMap((each) => ["Idempotency-Key", each])];
    expect(await httpRejectionOf(await rawPost(sent, body))).toMatchObject({
      status,
      violations: [{ field: "idempotency-key", description: expect.stringContaining(problem) as string }],
    });
  });
});

test("the webhook handshake needs no token and consents to the sender, also while CORS is on", async () => {
  const handshake = (origin: string): Promise<Response> =>
    fetch(`${weir.baseUrl}/v1/events`, { method: "OPTIONS", headers: { "WebHook-Request-Origin": origin } });
  const response = await handshake("sender.example");
  expect(response.status).toBe(200);
  expect(Object.fromEntries(response.headers)).toMatchObject({
    allow: "POST, OPTIONS",
    "webhook-allowed-origin": "sender.example",
    "webhook-allowed-rate": "*",
  });
  expect(await httpRejectionOf(await handshake(""))).toMatchObject({
    status: 400,
    reason: "INVALID_REQUEST",
  });
});

describe("the content mode", () => {
  test("is structured if the media type says so, even if headers repeat attributes", async () => {
    const { headers, body } = toStructured(sketch({ id: "from-the-body" }));
    const repeated = { ...headers, "ce-specversion": "1.0", "ce-id": "from-the-headers" };
    expect((await post({ headers: repeated, body })).status).toBe(200);
    expect(await recordOf("from-the-body")).toBeDefined();
    expect(await recordOf("from-the-headers")).toBeUndefined();
  });

  test.each([
    ["neither", { "content-type": "application/json", "ce-id": "1" }, "UNKNOWN_MODE"],
    ["an unsupported format", { "content-type": "application/cloudevents+xml" }, "UNSUPPORTED_MEDIA_TYPE"],
    ["no format", { "content-type": "application/cloudevents" }, "UNSUPPORTED_MEDIA_TYPE"],
    ["a media type with a similar name", { "content-type": "application/cloudeventsx+json" }, "UNKNOWN_MODE"],
  ])("is rejected with 415 if it is %s", async (_, headers, reason) => {
    for (const path of ["/v1/events", "/v1/events:validate"]) {
      const rejection = await httpRejectionOf(await post({ headers, body: "{}" }, path));
      expect(rejection).toMatchObject({ status: 415, code: Code.InvalidArgument, reason });
      expect(rejection.message).toContain("application/cloudevents+json");
    }
  });
});

describe("a request is rejected", () => {
  test("with every violation under its header's name, including repeated headers", async () => {
    const { attributes } = sketch();
    const headers = [
      "ce-specversion",
      "1.0",
      "CE-Id",
      "1",
      "ce-id",
      "2",
      "ce-source",
      "/s",
      "ce-type",
      "%zz",
      "ce-data",
      "1",
    ];
    const rejection = await httpRejectionOf(await rawPost([...headers, "Ce-Time", attributes["time"]!], "x"));
    expect(rejection.status).toBe(400);
    expect(rejection.violations.map(({ field }) => field).toSorted()).toEqual([
      "ce-data",
      "ce-id",
      "ce-type",
    ]);
  });

  test.each([
    ["no JSON", "{", "MALFORMED"],
    ["not an object", "[]", "MALFORMED"],
    ["no UTF-8", new Uint8Array([0x7b, 0xff, 0x7d]), "MALFORMED"],
    ["nothing", "", "MALFORMED"],
    ["deep", "[".repeat(100_000), "MALFORMED"],
  ])("if its body is %s", async (_, body, reason) => {
    const rejection = await httpRejectionOf(
      await post({ headers: { "content-type": "application/cloudevents+json" }, body }),
    );
    expect(rejection).toMatchObject({ status: 400, reason });
  });

  test("if it has both data and data_base64, naming both members", async () => {
    const { headers, body } = toStructured(sketch({}, "1"));
    const rejection = await httpRejectionOf(
      await post({ headers, body: body.replace(/}$/, ',"data_base64":"%"}') }),
    );
    expect(rejection).toMatchObject({ status: 400, reason: "INVALID_DATA" });
    expect(rejection.violations.map(({ field }) => field).toSorted()).toEqual(["data", "data_base64"]);
  });

  test.each([
    ["GET", "/v1/events"],
    ["HEAD", "/v1/events"],
    ["PUT", "/v1/events"],
    ["DELETE", "/v1/events:validate"],
  ])("with 405 and Allow for %s %s", async (method, path) => {
    const response = await fetch(`${weir.baseUrl}${path}`, { method });
    expect(response.status).toBe(405);
    expect(response.headers.get("allow")).toBe(path === "/v1/events" ? "POST, OPTIONS" : "POST");
  });

  test("with 401 without a token, 403 without the scope, and 404 on an unknown path", async () => {
    const event = toStructured(sketch());
    const none = await post({ ...event, headers: { ...event.headers, authorization: "" } });
    expect(none.headers.get("www-authenticate")).toContain("Bearer");
    expect(await httpRejectionOf(none)).toMatchObject({ status: 401, reason: "TOKEN_MISSING" });
    const reader = await weir.token({ scope: "events.read" });
    const denied = await post({ ...event, headers: { ...event.headers, authorization: `Bearer ${reader}` } });
    expect(await httpRejectionOf(denied)).toMatchObject({
      status: 403,
      reason: "SCOPE_MISSING",
      metadata: { scope: "events.write" },
    });
    expect((await post(event, "/v1/event")).status).toBe(404);
  });

  test("with 415 if its content encoding is unsupported", async () => {
    const { headers, body } = toStructured(sketch());
    const response = await post({
      headers: { ...headers, "content-encoding": "deflate" },
      body: deflateSync(body),
    });
    expect(await httpRejectionOf(response)).toMatchObject({ status: 415, reason: "UNSUPPORTED_MEDIA_TYPE" });
  });

  test("with 400 if its body does not match its encoding or is truncated", async () => {
    const { headers, body } = toStructured(sketch());
    for (const sent of [Buffer.from(body), gzipSync(body).subarray(0, -9)]) {
      const response = await post({ headers: { ...headers, "content-encoding": "gzip" }, body: sent });
      expect(await httpRejectionOf(response)).toMatchObject({ status: 400, reason: "INVALID_REQUEST" });
    }
  });
});

describe("an oversized body is rejected with 413 before it is decoded", () => {
  const limit = 2 * 1024 * 1024;
  const headers = { "content-type": "application/cloudevents+json" };

  test("by its declared length, before it is sent", async () => {
    const { hostname, port } = new URL(weir.baseUrl);
    const socket = connect(Number(port), hostname);
    socket.write(
      `POST /v1/events HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${token}\r\n` +
        `content-type: application/cloudevents+json\r\ncontent-length: ${limit + 1}\r\n\r\n`,
    );
    const [received] = (await once(socket, "data")) as [Buffer];
    socket.destroy();
    expect(received.toString()).toMatch(/^HTTP\/1\.1 413 /);
    expect(received.toString()).toContain("MESSAGE_TOO_LARGE");
  });

  test("by the bytes received, if it declares no length", async () => {
    // The body never ends, but it stops growing: after a failed write, fetch reads all that it can without a pause.
    const unfinished = new ReadableStream({
      start: (controller) => controller.enqueue(new Uint8Array(limit + 1)),
    });
    const rejection = await httpRejectionOf(await post({ headers, body: unfinished }));
    expect(rejection).toMatchObject({
      status: 413,
      code: Code.ResourceExhausted,
      reason: "MESSAGE_TOO_LARGE",
    });
    expect(rejection.metadata).toMatchObject({ limit: String(limit), unit: "bytes" });
  });

  test.each([
    ["gzip", gzipSync],
    // The default quality takes about a second for these 20 MB.
    ["br", (bytes: Buffer) => brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } })],
  ] as const)("by its decompressed size, with %s", async (coding, compress) => {
    const bomb = compress(Buffer.alloc(20_000_000));
    expect(bomb.length).toBeLessThan(limit);
    const response = await post({ headers: { ...headers, "content-encoding": coding }, body: bomb });
    expect(await httpRejectionOf(response)).toMatchObject({ status: 413 });
  });

  test("by the event size limit, reporting the actual size", async () => {
    const { body, headers: binary } = toBinaryMode(
      sketch({ datacontenttype: "text/plain" }, "x".repeat(1_048_576)),
    );
    const rejection = await httpRejectionOf(await post({ headers: binary, body }));
    expect(rejection).toMatchObject({ status: 413, code: Code.InvalidArgument, reason: "TOO_LARGE" });
    expect(rejection.metadata).toMatchObject({ limit: "1048576", unit: "bytes" });
    expect(Number(rejection.metadata["actual"])).toBeGreaterThan(1_048_576);
  });
});

describe("POST /v1/events:validate", () => {
  test("confirms a valid event in both modes and publishes nothing", async () => {
    const event = sketch({ id: "only-validated" });
    for (const sent of [toStructured(event), toBinaryMode(event)]) {
      const response = await post(sent, "/v1/events:validate");
      expect([response.status, await response.json()]).toEqual([200, { valid: true }]);
    }
    expect(await recordOf("only-validated")).toBeUndefined();
  });

  test("lists the violations", async () => {
    const response = await post(
      { headers: { "content-type": "application/cloudevents+json" }, body: "no JSON" },
      "/v1/events:validate",
    );
    expect(response.status).toBe(200);
    expect(await response.json()).toEqual({
      valid: false,
      violations: [{ reason: "MALFORMED", description: expect.any(String) as unknown }],
    });
  });
});

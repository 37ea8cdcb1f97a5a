/** @module-tag both-logs */
import { brotliCompressSync, gzipSync } from "node:zlib";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { readLog } from "../../support/event-log.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { httpRejectionOf } from "../../support/server/clients.ts";
import {
  type HttpEvent,
  sketch,
  type Sketch,
  toJsonBatch,
  toProtobufBatch,
  toStructured,
} from "../../support/server/events.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.write" });
});
afterAll(() => weir[Symbol.asyncDispose]());

const JSON_BATCH = { "content-type": "application/cloudevents-batch+json" };
const PROTOBUF_BATCH = { "content-type": "application/cloudevents-batch+protobuf" };

function post({ headers, body }: HttpEvent, path = "/v1/events:batchCreate"): Promise<Response> {
  const authorized = { authorization: `Bearer ${token}`, ...headers };
  return fetch(`${weir.baseUrl}${path}`, { method: "POST", headers: authorized, body });
}

async function idsOnLog(source: string): Promise<string[]> {
  const records = await readLog(weir, weir.topic);
  return records
    .filter(({ key }) => String(key) === source)
    .map(({ headers }) => headers.find(([name]) => name === "ce_id")?.[1]?.toString() ?? "");
}

interface BatchBody {
  readonly code?: string;
  readonly message?: string;
  readonly details?: readonly { readonly type: string }[];
  readonly results: readonly {
    readonly receipt?: { readonly name: string; readonly partitionKey: string; readonly stage: string };
    readonly error?: {
      readonly code: number;
      readonly message: string;
      readonly details: readonly { readonly "@type": string; readonly reason?: string }[];
    };
  }[];
}

describe.each([
  ["JSON", toJsonBatch],
  ["protobuf", toProtobufBatch],
] as const)("a %s batch", (format, toBatch) => {
  const source = `/http-batch/${format}`;

  test("gets 200 and one receipt per event, in order, if all events are accepted", async () => {
    const events = Array.from({ length: 256 }, () => sketch({ source }));
    const response = await post(toBatch(events));
    expect(response.status).toBe(200);
    const { results } = (await response.json()) as BatchBody;
    expect(results.map(({ receipt }) => receipt?.name)).toEqual(
      events.map(({ attributes }) => `events/${encodeURIComponent(source)}:${attributes["id"]}`),
    );
    expect(results[0]?.receipt).toMatchObject({ partitionKey: source, stage: "STAGE_ACCEPTED" });
    expect(await idsOnLog(source)).toEqual(events.map(({ attributes }) => attributes["id"]));
  });

  test("gets 207 if some events are rejected, with each error at its index", async () => {
    const own = `${source}/partly`;
    const events = [sketch({ source: own }), sketch({ source: own, id: "" }), sketch({ source: own })];
    const response = await post(toBatch(events));
    expect(response.status).toBe(207);
    const { results, code } = (await response.json()) as BatchBody;
    expect(code).toBeUndefined();
    expect(results.map((result) => Object.keys(result))).toEqual([["receipt"], ["error"], ["receipt"]]);
    expect(results[1]?.error).toMatchObject({
      code: Code.InvalidArgument,
      details: [
        { "@type": "type.googleapis.com/google.rpc.ErrorInfo", reason: "INVALID_ATTRIBUTES", domain: "weir" },
        { "@type": "type.googleapis.com/google.rpc.BadRequest", fieldViolations: [{ field: "id" }] },
      ],
    });
    expect(await idsOnLog(own)).toEqual([events[0], events[2]].map((event) => event?.attributes["id"]));
  });

  test("gets an error status, and the results, if no event is accepted", async () => {
    const long = sketch({ id: "i".repeat(600) });
    const tooLong = await post(toBatch([long, long]));
    expect(tooLong.status).toBe(413);
    expect(await tooLong.json()).toMatchObject({
      code: "invalid_argument",
      details: [{ type: "google.rpc.ErrorInfo", debug: { reason: "TOO_LARGE" } }],
      results: [{ error: { code: 3 } }, { error: { code: 3 } }],
    });
    const mixed = await post(toBatch([long, sketch({ time: "2001-01-01T00:00:00Z" })]));
    expect(mixed.status).toBe(400);
    expect(await mixed.json()).toMatchObject({
      code: "out_of_range",
      results: [{}, { error: { code: 11 } }],
    });
  });

  test.each([
    ["gzip", gzipSync],
    ["br", brotliCompressSync],
  ] as const)("is accepted in %s", async (coding, compress) => {
    const { headers, body } = toBatch([sketch(), sketch()]);
    const sent = { headers: { ...headers, "content-encoding": coding }, body: compress(body) };
    expect((await post(sent)).status).toBe(200);
  });

  test("is rejected as a whole if it is empty, has too many events, or is too large", async () => {
    const before = await readLog(weir, weir.topic);
    const empty = await httpRejectionOf(await post(toBatch([])));
    expect(empty).toMatchObject({ status: 400, code: Code.InvalidArgument, reason: "INVALID_REQUEST" });

    const invalid = sketch({ id: "" });
    const many = await httpRejectionOf(await post(toBatch(Array<Sketch>(257).fill(invalid))));
    expect(many).toMatchObject({ status: 413, code: Code.InvalidArgument, reason: "TOO_LARGE" });
    expect(many.metadata).toEqual({ limit: "256", actual: "257", unit: "events" });

    const large = toBatch(Array<Sketch>(9).fill(sketch({}, `"${"x".repeat(1_000_000)}"`)));
    const much = await httpRejectionOf(await post(large));
    expect(much).toMatchObject({ status: 413, code: Code.InvalidArgument, reason: "TOO_LARGE" });
    expect(much.metadata).toEqual({ limit: "8388608", actual: String(large.body.length), unit: "bytes" });

    const beyond = Buffer.alloc(16 * 1024 * 1024 + 1);
    const unread = await httpRejectionOf(await post({ ...large, body: beyond }));
    expect(unread).toMatchObject({ status: 413, code: Code.ResourceExhausted, reason: "MESSAGE_TOO_LARGE" });
    expect(await readLog(weir, weir.topic)).toEqual(before);
  });
});

test.each([
  ["no JSON", JSON_BATCH, "["],
  ["not an array", JSON_BATCH, toStructured(sketch()).body],
  ["nothing", JSON_BATCH, ""],
  ["no UTF-8", JSON_BATCH, new Uint8Array([0x5b, 0xff, 0x5d])],
  ["deep", JSON_BATCH, "[".repeat(100_000)],
  ["not protobuf", PROTOBUF_BATCH, new Uint8Array([0x0a, 0xff])],
] as const)("a batch that is %s is MALFORMED", async (_, headers, body) => {
  const rejection = await httpRejectionOf(await post({ headers, body }));
  expect(rejection).toMatchObject({ status: 400, code: Code.InvalidArgument, reason: "MALFORMED" });
});

test("a batch element that is not an event is rejected at its index, and the others are accepted", async () => {
  const body = `[${toStructured(sketch()).body}, 1, null, "x", [], {}]`;
  const response = await post({ headers: JSON_BATCH, body });
  expect(response.status).toBe(207);
  const { results } = (await response.json()) as BatchBody;
  expect(results.map(({ receipt, error }) => receipt && error)).toEqual(Array(6).fill(undefined));
  expect(results.map(({ error }) => error?.details[0]?.reason)).toEqual([
    undefined,
    ...Array<string>(4).fill("MALFORMED"),
    "INVALID_ATTRIBUTES",
  ]);
  const valid = Buffer.from(toProtobufBatch([sketch()]).body);
  const mixed = await post({
    headers: PROTOBUF_BATCH,
    body: Buffer.concat([valid, Buffer.from([0x0a, 1, 0xff])]),
  });
  expect(mixed.status).toBe(207);
  expect(((await mixed.json()) as BatchBody).results[1]?.error?.details[0]?.reason).toBe("MALFORMED");
});

test("/v1/events accepts a batch too", async () => {
  for (const encode of [toJsonBatch, toProtobufBatch]) {
    const response = await post(encode([sketch(), sketch({ type: "" })]), "/v1/events");
    expect(response.status).toBe(207);
    expect(await response.json()).toMatchObject({ results: [{ receipt: {} }, { error: {} }] });
  }
});

test("each path rejects the other's format and names the right path", async () => {
  const validation = await httpRejectionOf(await post(toJsonBatch([sketch()]), "/v1/events:validate"));
  expect(validation).toMatchObject({ status: 415, reason: "UNSUPPORTED_MEDIA_TYPE" });
  expect(validation.message).toContain("/v1/events:batchCreate");
  for (const contentType of [
    "application/cloudevents-batch+avro",
    "application/cloudevents+json",
    "text/plain",
  ]) {
    const rejection = await httpRejectionOf(
      await post({ headers: { "content-type": contentType }, body: "[]" }),
    );
    expect(rejection).toMatchObject({ status: 415, reason: "UNSUPPORTED_MEDIA_TYPE" });
    expect(rejection.message).toContain("application/cloudevents-batch+json");
  }
  const get = await fetch(`${weir.baseUrl}/v1/events:batchCreate`);
  expect([get.status, get.headers.get("allow")]).toEqual([405, "POST"]);
});

test("a batch without a token or without the scope is rejected", async () => {
  const batch = toJsonBatch([sketch()]);
  const none = await post({ ...batch, headers: { ...batch.headers, authorization: "" } });
  expect(await httpRejectionOf(none)).toMatchObject({ status: 401, reason: "TOKEN_MISSING" });
  const reader = await weir.token({ scope: "events.read" });
  const denied = await post({ ...batch, headers: { ...batch.headers, authorization: `Bearer ${reader}` } });
  expect(await httpRejectionOf(denied)).toMatchObject({ status: 403, reason: "SCOPE_MISSING" });
});

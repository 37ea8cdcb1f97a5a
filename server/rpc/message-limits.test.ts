import { brotliCompressSync, gzipSync } from "node:zlib";
import { create, toBinary, toJsonString } from "@bufbuild/protobuf";
import { type ConnectError } from "@connectrpc/connect";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BatchCreateEventsRequestSchema, type BatchCreateEventsRequest } from "#gen/weir/v1/ingest_pb.ts";
import { reasonOf } from "./errors.ts";
import { checkMessages, jsonParts, MAX_PARTS } from "./message-limits.ts";

const READ_LIMIT = 4 * 1024 * 1024;
const SCHEMA = BatchCreateEventsRequestSchema;

/** Runs a body through the check in chunks of this size and returns the output. */
async function pass(body: Uint8Array, headers: Record<string, string>, chunk = 65_536): Promise<Uint8Array> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < body.length; at += chunk) yield body.subarray(at, at + chunk);
  }
  const out: Uint8Array[] = [];
  const checked = checkMessages(chunks(), new Headers(headers), SCHEMA, READ_LIMIT, () => undefined);
  for await (const each of checked) out.push(each);
  return Buffer.concat(out);
}

function hasCompressedFrame(body: Uint8Array): boolean {
  const bytes = Buffer.from(body);
  for (let at = 0; at + 5 <= bytes.length; at += 5 + bytes.readUInt32BE(at + 1))
    if (bytes[at]! % 2 === 1) return true;
  return false;
}

async function rejection(body: Uint8Array, headers: Record<string, string>): Promise<string | undefined> {
  const error = await pass(body, headers).then(
    () => undefined,
    (reason: unknown) => reason as ConnectError,
  );
  return error && reasonOf(error);
}

function frame(message: Uint8Array, flags = 0): Uint8Array {
  const head = Buffer.alloc(5);
  head[0] = flags;
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

function batch(events: number): BatchCreateEventsRequest {
  return create(SCHEMA, { events: Array.from({ length: events }, () => ({})) });
}

const TOO_MANY = batch(MAX_PARTS + 1);
const ENOUGH = batch(MAX_PARTS - 2);

const WIRES: Readonly<
  Record<string, { headers: Record<string, string>; encode: (m: BatchCreateEventsRequest) => Uint8Array }>
> = {
  "Connect binary": { headers: { "content-type": "application/proto" }, encode: (m) => toBinary(SCHEMA, m) },
  "Connect JSON": {
    headers: { "content-type": "application/json; charset=utf-8" },
    encode: (m) => Buffer.from(toJsonString(SCHEMA, m).replaceAll("{},{}", "1,1")),
  },
  "Connect binary in gzip": {
    headers: { "content-type": "application/proto", "content-encoding": "gzip" },
    encode: (m) => gzipSync(toBinary(SCHEMA, m)),
  },
  gRPC: { headers: { "content-type": "application/grpc" }, encode: (m) => frame(toBinary(SCHEMA, m)) },
  "gRPC in gzip": {
    headers: { "content-type": "application/grpc+proto", "grpc-encoding": "gzip" },
    encode: (m) => frame(gzipSync(toBinary(SCHEMA, m)), 1),
  },
  "gRPC-Web": {
    headers: { "content-type": "application/grpc-web+proto" },
    encode: (m) => Buffer.concat([frame(toBinary(SCHEMA, batch(3))), frame(toBinary(SCHEMA, m))]),
  },
  "a Connect stream": {
    headers: { "content-type": "application/connect+proto" },
    encode: (m) => frame(toBinary(SCHEMA, m)),
  },
};

describe.each(Object.entries(WIRES))("by %s", (_, { headers, encode }) => {
  test("a message with too many parts is rejected before it is parsed", async () => {
    expect(await rejection(encode(TOO_MANY), headers)).toBe("TOO_LARGE");
  });

  test("a message within the limit passes unchanged", async () => {
    const body = encode(ENOUGH);
    expect(Buffer.compare(await pass(body, headers), body)).toBe(0);
  });
});

test("attributes of an event and packed elements count too", async () => {
  const headers = { "content-type": "application/proto" };
  // One event with that many empty map entries as attributes.
  const attributes = Buffer.alloc((MAX_PARTS + 1) * 2, Buffer.from([0x2a, 0]));
  const reader = Buffer.concat([Buffer.from([0x0a, ...varint(attributes.length)]), attributes]);
  expect(await rejection(reader, headers)).toBe("TOO_LARGE");
  // An event's payload is one part, whatever it contains.
  const payload = Buffer.alloc((MAX_PARTS + 1) * 2, Buffer.from([0x0a, 0]));
  const event = Buffer.concat([Buffer.from([0x32, ...varint(payload.length)]), payload]);
  expect(
    await rejection(Buffer.concat([Buffer.from([0x0a, ...varint(event.length)]), event]), headers),
  ).toBeUndefined();
});

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value & 127) | 128, ...varint(value >>> 7)];
}

test("a JSON string is one part, including its escapes", async () => {
  const text = JSON.stringify({ text: `\\",[{`.repeat(MAX_PARTS) });
  expect(await rejection(Buffer.from(text), { "content-type": "application/json" })).toBeUndefined();
});

test.each([
  ["[]", 1],
  ["[1]", 1],
  ['[{"a":[1,2],"b":{}}, "x,[\\"{", 3]', 8],
  ['{"a":{"b":[1,2,3]},"c":"]}"}', 6],
])("%s has %i elements or members", (text, parts) => {
  expect(jsonParts(Buffer.from(text))).toBe(parts);
});

test("arbitrary non-JSON bytes pass unchanged in chunks of any size, unless flagged as compressed", async () => {
  const types = fc.constantFrom(
    "application/proto",
    "application/grpc",
    "application/grpc-web+proto",
    "application/connect+proto",
    "text/plain",
  );
  const frames = fc
    .array(fc.tuple(fc.uint8Array({ maxLength: 40 }), fc.nat(3)), { maxLength: 6 })
    .map((parts) => Buffer.concat(parts.map(([bytes, flags]) => frame(bytes, flags))));
  await fc.assert(
    fc.property(
      types,
      fc.oneof(fc.uint8Array(), frames),
      fc.integer({ min: 1, max: 20 }),
      async (type, body, chunk) => {
        const passed = await pass(body, { "content-type": type }, chunk).catch((error: ConnectError) => {
          if (error.rawMessage.includes("names no encoding") && hasCompressedFrame(body)) return body;
          throw error;
        });
        expect(Buffer.compare(passed, body)).toBe(0);
      },
    ),
    { numRuns: 300 },
  );
});

test("a message above the size limit passes, for connect-node to reject", async () => {
  for (const type of ["application/proto", "application/grpc"]) {
    const body = frame(Buffer.alloc(READ_LIMIT + 1, Buffer.from([0x0a, 0])));
    expect(await rejection(body, { "content-type": type })).toBeUndefined();
  }
});

test("compressed data with trailing bytes is rejected, although connect-node would accept it", async () => {
  const hidden = Buffer.concat([brotliCompressSync('"\xff"'), Buffer.from("more")]);
  const types = { json: "application/json", frames: "application/connect+json" };
  const whole = { "content-type": types.json, "content-encoding": "br" };
  expect(await rejection(hidden, whole)).toBe("INVALID_REQUEST");
  const framed = { "content-type": types.frames, "connect-content-encoding": "br" };
  expect(await rejection(frame(hidden, 1), framed)).toBe("INVALID_REQUEST");
});

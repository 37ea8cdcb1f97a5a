import { expect, test } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";

import { describeFuzzedRequests } from "./requests.suite.ts";

// `npm run fuzz` sends a million.
const server = describeFuzzedRequests(Number(process.env["WEIR_FUZZ_CASES"] ?? 20_000));

const TYPES = {
  "a Connect batch": ["application/proto", `/${IngestService.typeName}/BatchCreateEvents`],
  "a Connect batch in JSON": ["application/json", `/${IngestService.typeName}/BatchCreateEvents`],
  "a protobuf batch": ["application/cloudevents-batch+protobuf", "/v1/events:batchCreate"],
  "a JSON batch": ["application/cloudevents-batch+json", "/v1/events:batchCreate"],
  "a protobuf event": ["application/cloudevents+protobuf", "/v1/events"],
  "a JSON event": ["application/cloudevents+json", "/v1/events"],
} as const;

test.each<[keyof typeof TYPES, Buffer]>([
  ["a Connect batch", Buffer.alloc(16_000_000, Buffer.from([0x0a, 0]))],
  ["a Connect batch in JSON", Buffer.from(`{"events":[${"{},".repeat(5_000_000)}{}]}`)],
  ["a protobuf batch", Buffer.alloc(8_000_000, Buffer.from([0x0a, 0]))],
  ["a JSON batch", Buffer.from(`[${"1,".repeat(4_000_000)}1]`)],
  ["a protobuf event", Buffer.alloc(16_000_000, Buffer.from([0x2a, 0]))],
  ["a JSON event", Buffer.from(`{${'"a":1,'.repeat(2_600_000)}"a":1}`)],
])(
  "input that would be huge once parsed is rejected without exhausting memory: %s",
  async (name, body) => {
    const [type, path] = TYPES[name];
    const init = {
      method: "POST",
      headers: { "content-type": type, authorization: `Bearer ${await server.weir.token()}` },
      body,
    };
    const responses = await Promise.all(
      Array.from({ length: 3 }, () => fetch(`${server.weir.baseUrl}${path}`, init)),
    );
    for (const { status } of responses) expect([400, 413]).toContain(status);
    await server.expectLittleMemory();
  },
  60_000,
);

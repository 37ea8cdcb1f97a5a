import { afterAll, beforeAll, expect, test } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";

import { SEED } from "../../support/seed.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Case, createCase } from "./cases.ts";
import { INSPECTED, readMemory } from "./memory.ts";
import { type Reply, createSender } from "./sender.ts";

// `npm run fuzz` sends a million.
const CASES = Number(process.env["WEIR_FUZZ_CASES"] ?? 20_000);
const IN_FLIGHT = 32;

const MIB = 1024 * 1024;
/**
 * Caps the server's old generation. Otherwise V8 lets garbage pile up in proportion to the machine's memory, and the
 * resident size means nothing. About 35 MiB are live, so a leak would crash the process.
 */
const OLD_SPACE_MIB = 160;
/** The allowed growth of live memory after garbage collection. Compiled code and metrics take about 5.5 MiB. */
const MAX_GROWTH_BYTES = 10 * MIB;
/**
 * The worst-case resident size, in MiB: 180 at startup, 16 of young-generation growth, 125 of old-generation garbage
 * (OLD_SPACE_MIB minus live data), 96 for three 16 MiB bodies in flight (as chunks and joined), and 64 of uncollected
 * buffers. That adds up to 481.
 */
const MAX_RESIDENT_BYTES = 500 * MIB;

let weir: Weir;
let token: string;
let liveAtStart: number;
beforeAll(async () => {
  // A malformed stream could otherwise stay open for an hour.
  const NODE_OPTIONS = `${INSPECTED} --max-old-space-size=${OLD_SPACE_MIB}`;
  weir = await startWeir({ env: { WEIR_MAX_STREAM_DURATION: "5s", NODE_OPTIONS } });
  token = await weir.token();
  liveAtStart = (await readMemory(weir.server.logFile)).liveBytes;
});
afterAll(() => weir[Symbol.asyncDispose]());

/** The gRPC codes UNKNOWN, INTERNAL and DATA_LOSS. No client input may cause them, except for PRESCRIBED_INTERNAL. */
const GRPC_SERVER_ERRORS = [2, 13, 15];
/** gRPC requires INTERNAL for this mistake of the client. */
const PRESCRIBED_INTERNAL = encodeURIComponent("flagged as compressed, but the request names no encoding");
/** The legitimate 5xx responses and their reasons: unsupported features, limits, and deadlines that are too short. */
const EXPECTED_5XX: Readonly<Record<number, RegExp>> = {
  501: /"(UNIMPLEMENTED|STAGE_UNSUPPORTED)"/,
  503: /"PRODUCER_UNAVAILABLE"[^]*"QUEUE_FULL"|"STREAM_CAPACITY"/,
  504: /"DEADLINE_EXCEEDED"/,
  505: /HTTP\/2/,
};

/** What is wrong with a response, or undefined if nothing is. */
function problemOf({ isValid }: Case, { status, grpcStatus, text }: Reply): string | undefined {
  if (text.includes('"INTERNAL"')) return "INTERNAL";
  if (
    grpcStatus !== undefined &&
    GRPC_SERVER_ERRORS.includes(grpcStatus) &&
    !text.includes(PRESCRIBED_INTERNAL)
  )
    return `grpc-status ${grpcStatus}`;
  if (status >= 500 && EXPECTED_5XX[status]?.test(text) !== true) return `status ${status}`;
  if (isValid && (status !== 200 || (grpcStatus ?? 0) !== 0))
    return `a valid event was rejected with ${status}`;
  return undefined;
}

test(`${CASES.toLocaleString("en")} fuzzed requests each get a response, and none is an internal error`, async () => {
  using sender = createSender(weir.baseUrl);
  const counts: Record<string, number> = {};
  const problems: string[] = [];
  let next = 0;
  const began = performance.now();
  const report = (): void => {
    const rate = Math.round((next / (performance.now() - began)) * 1000);
    process.stderr.write(`  fuzz: seed ${SEED}, ${next} at ${rate}/s, ${JSON.stringify(counts)}\n`);
  };
  const work = async (): Promise<void> => {
    while (next < CASES && problems.length < 20) {
      const index = next;
      next += 1;
      if (index > 0 && index % 100_000 === 0) {
        report();
        // A token lasts only an hour.
        token = await weir.token();
      }
      const request = createCase(SEED, index, token);
      const name = `${request.endpoint}, case ${index} of seed ${SEED}`;
      try {
        const reply = await sender.send(request);
        const outcome =
          reply.grpcStatus === undefined ? `${reply.status}` : `${reply.status}/${reply.grpcStatus}`;
        counts[outcome] = (counts[outcome] ?? 0) + 1;
        const problem = problemOf(request, reply);
        if (problem !== undefined) problems.push(`${name}: ${problem}: ${reply.text.slice(0, 300)}`);
      } catch (error) {
        problems.push(`${name}: ${String(error)}`);
      }
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
  report();

  expect(problems).toEqual([]);
  expect(weir.log().filter(({ level }) => level === "error")).toEqual([]);
  await expectLittleMemory();
  // The cases test something only if many are accepted and many rejected.
  expect(counts["200"]).toBeGreaterThan(CASES / 50);
  expect(counts["400"]).toBeGreaterThan(CASES / 10);
}, 14_400_000);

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
      headers: { "content-type": type, authorization: `Bearer ${token}` },
      body,
    };
    const responses = await Promise.all(
      Array.from({ length: 3 }, () => fetch(`${weir.baseUrl}${path}`, init)),
    );
    for (const { status } of responses) expect([400, 413]).toContain(status);
    await expectLittleMemory();
  },
  60_000,
);

/** Checks that neither the budget nor the heap holds a body, and that peak memory stayed within its limit. */
async function expectLittleMemory(): Promise<void> {
  await expect.poll(bodyBytes, { timeout: 10_000 }).toBe(0);
  const { liveBytes, peakBytes } = await readMemory(weir.server.logFile);
  expect(liveBytes - liveAtStart).toBeLessThan(MAX_GROWTH_BYTES);
  expect(peakBytes).toBeLessThan(MAX_RESIDENT_BYTES);
}

/** The bytes that the body budget reports as held. */
async function bodyBytes(): Promise<number> {
  const page = await (await fetch(`${weir.baseUrl}/metrics`)).text();
  return Number(/^weir_request_bodies_size (\S+)$/m.exec(page)?.[1]);
}

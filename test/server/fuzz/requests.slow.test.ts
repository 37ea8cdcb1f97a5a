import { afterAll, beforeAll, expect, test } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";

import { startWeir, type Weir } from "../../support/weir.ts";
import { type Case, createCase } from "./cases.ts";
import { INSPECTED, readMemory } from "./memory.ts";
import { type Reply, createSender } from "./sender.ts";

// A million of them: npm run fuzz. WEIR_FUZZ_SEED has a run again that failed.
const CASES = Number(process.env["WEIR_FUZZ_CASES"] ?? 20_000);
const SEED = Number(process.env["WEIR_FUZZ_SEED"] ?? Math.floor(Math.random() * 2 ** 31));
const IN_FLIGHT = 32;

const MIB = 1024 * 1024;
/**
 * The server's old generation. Left alone V8 lets it grow by the machine's memory, with garbage: of 188 MiB of heap after
 * the hostile requests 42 were live, and the process had 360 to 560 by chance. Live are 35; what a leak fills ends the
 * process.
 */
const OLD_SPACE_MIB = 160;
/** Live after all garbage is collected, above what was at the start: compiled code and metrics, 5.5 MiB as measured. */
const MAX_GROWTH_BYTES = 10 * MIB;
/**
 * Resident at the worst, in MiB: 180 when it has started (57 of Node's own code, 48 young generation, 35 live), 16 by which
 * the young generation still grows, 125 of garbage in the old one (OLD_SPACE_MIB without what is live), 96 for the three
 * bodies of 16 in flight (as they came, and in one piece), 64 of buffers that V8 lets lie before it collects. That is 481;
 * 245 were measured. Without the bound on a message's parts it took 1.9 GB.
 */
const MAX_RESIDENT_BYTES = 500 * MIB;

let weir: Weir;
let token: string;
let liveAtStart: number;
beforeAll(async () => {
  // What is broken in a stream would else hold it for an hour.
  const NODE_OPTIONS = `${INSPECTED} --max-old-space-size=${OLD_SPACE_MIB}`;
  weir = await startWeir({ env: { WEIR_MAX_STREAM_DURATION: "5s", NODE_OPTIONS } });
  token = await weir.token();
  liveAtStart = (await readMemory(weir.server.logFile)).liveBytes;
});
afterAll(() => weir[Symbol.asyncDispose]());

/** gRPC: unknown, internal, data loss. None may come of what a client sends. */
const GRPC_SERVER_ERRORS = [2, 13, 15];
/** What asks for something that is not served, or for less time than there was; and bounds. Each says its reason. */
const EXPECTED_5XX: Readonly<Record<number, RegExp>> = {
  501: /"(UNIMPLEMENTED|STAGE_UNSUPPORTED)"/,
  503: /"PRODUCER_UNAVAILABLE"[^]*"QUEUE_FULL"|"STREAM_CAPACITY"/,
  504: /"DEADLINE_EXCEEDED"/,
  505: /HTTP\/2/,
};

/** What is wrong with an answer; undefined where nothing is. */
function problemOf({ isValid }: Case, { status, grpcStatus, text }: Reply): string | undefined {
  if (text.includes('"INTERNAL"')) return "INTERNAL";
  if (grpcStatus !== undefined && GRPC_SERVER_ERRORS.includes(grpcStatus)) return `grpc-status ${grpcStatus}`;
  if (status >= 500 && EXPECTED_5XX[status]?.test(text) !== true) return `status ${status}`;
  if (isValid && (status !== 200 || (grpcStatus ?? 0) !== 0))
    return `a sound event was refused with ${status}`;
  return undefined;
}

test(`${CASES.toLocaleString("en")} hostile requests: each is answered, and none as a fault of ours`, async () => {
  using sender = createSender(weir.baseUrl);
  const counts: Record<string, number> = {};
  const problems: string[] = [];
  let next = 0;
  const began = performance.now();
  const report = (): void => {
    const rate = Math.round((next / (performance.now() - began)) * 1000);
    process.stderr.write(`  hostile: seed ${SEED}, ${next} at ${rate}/s, ${JSON.stringify(counts)}\n`);
  };
  const work = async (): Promise<void> => {
    while (next < CASES && problems.length < 20) {
      const index = next;
      next += 1;
      if (index > 0 && index % 100_000 === 0) {
        report();
        // One lasts an hour.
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
  // Most was refused, and a good part was taken, or the cases are no test.
  expect(counts["200"]).toBeGreaterThan(CASES / 50);
  expect(counts["400"]).toBeGreaterThan(CASES / 10);
}, 14_400_000);

const TYPES = {
  "a batch by Connect": ["application/proto", `/${IngestService.typeName}/BatchCreateEvents`],
  "a batch by Connect in JSON": ["application/json", `/${IngestService.typeName}/BatchCreateEvents`],
  "a batch of protobuf": ["application/cloudevents-batch+protobuf", "/v1/events:batchCreate"],
  "a batch of JSON": ["application/cloudevents-batch+json", "/v1/events:batchCreate"],
  "an event of protobuf": ["application/cloudevents+protobuf", "/v1/events"],
  "an event of JSON": ["application/cloudevents+json", "/v1/events"],
} as const;

test.each<[keyof typeof TYPES, Buffer]>([
  ["a batch by Connect", Buffer.alloc(16_000_000, Buffer.from([0x0a, 0]))],
  ["a batch by Connect in JSON", Buffer.from(`{"events":[${"{},".repeat(5_000_000)}{}]}`)],
  ["a batch of protobuf", Buffer.alloc(8_000_000, Buffer.from([0x0a, 0]))],
  ["a batch of JSON", Buffer.from(`[${"1,".repeat(4_000_000)}1]`)],
  ["an event of protobuf", Buffer.alloc(16_000_000, Buffer.from([0x2a, 0]))],
  ["an event of JSON", Buffer.from(`{${'"a":1,'.repeat(2_600_000)}"a":1}`)],
])(
  "what is small on the wire and huge once it is read is refused, and does not fill the memory: %s",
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

/** No body is held, by the budget's own count and by the heap's; and there never was more than a process may take. */
async function expectLittleMemory(): Promise<void> {
  await expect.poll(bodyBytes, { timeout: 10_000 }).toBe(0);
  const { liveBytes, peakBytes } = await readMemory(weir.server.logFile);
  expect(liveBytes - liveAtStart).toBeLessThan(MAX_GROWTH_BYTES);
  expect(peakBytes).toBeLessThan(MAX_RESIDENT_BYTES);
}

/** What the budget of bodies says that they hold. */
async function bodyBytes(): Promise<number> {
  const page = await (await fetch(`${weir.baseUrl}/metrics`)).text();
  return Number(/^weir_request_bodies_size (\S+)$/m.exec(page)?.[1]);
}

import { afterAll, beforeAll, expect, test } from "vitest";

import { SEED } from "../../support/seed.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Case, createCase } from "./cases.ts";
import { INSPECTED, readMemory } from "./memory.ts";
import { type Reply, createSender } from "./sender.ts";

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

/** A server whose memory is watched. */
export interface FuzzedServer {
  readonly weir: Weir;
  /** Checks that neither the budget nor the heap holds a body, and that peak memory stayed within its limit. */
  expectLittleMemory(): Promise<void>;
}

/** Starts a server for the file, and declares a test that sends it this many fuzzed requests. */
export function describeFuzzedRequests(cases: number): FuzzedServer {
  let weir: Weir;
  let liveAtStart: number;
  beforeAll(async () => {
    // A malformed stream could otherwise stay open for an hour.
    const NODE_OPTIONS = `${INSPECTED} --max-old-space-size=${OLD_SPACE_MIB}`;
    weir = await startWeir({ env: { WEIR_MAX_STREAM_DURATION: "5s", NODE_OPTIONS } });
    liveAtStart = (await readMemory(weir.server.logFile)).liveBytes;
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  test(`${cases.toLocaleString("en")} fuzzed requests each get a response, and none is an internal error`, async () => {
    let token = await weir.token();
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
      while (next < cases && problems.length < 20) {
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
    expect(counts["200"]).toBeGreaterThan(cases / 50);
    expect(counts["400"]).toBeGreaterThan(cases / 10);
  }, 14_400_000);

  async function expectLittleMemory(): Promise<void> {
    await expect.poll(() => bodyBytes(weir), { timeout: 10_000 }).toBe(0);
    const { liveBytes, peakBytes } = await readMemory(weir.server.logFile);
    expect(liveBytes - liveAtStart).toBeLessThan(MAX_GROWTH_BYTES);
    expect(peakBytes).toBeLessThan(MAX_RESIDENT_BYTES);
  }

  return {
    get weir() {
      return weir;
    },
    expectLittleMemory,
  };
}

/** The bytes that the body budget reports as held. */
async function bodyBytes(weir: Weir): Promise<number> {
  const page = await weir.metrics();
  return Number(/^weir_request_bodies_size (\S+)$/m.exec(page)?.[1]);
}

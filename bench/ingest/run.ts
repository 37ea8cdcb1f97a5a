import { randomBytes } from "node:crypto";
import { parseArgs } from "node:util";

import { freePort } from "../../dev/process/ports.ts";
import { createWeirAdminClient, Provider } from "../../sdk/admin.ts";
import { createTestDatabase } from "../../test/support/database.ts";
import { createApiKey } from "../../test/support/keys.ts";
import { startDurablePostgres } from "../../test/support/local-services.ts";
import { readMetrics } from "../../test/support/metrics.ts";
import { runClient } from "../support/child-task.ts";
// Import only the types, because this file is a program.
import type { LoadOptions, LoadReport } from "./load-task.ts";
import { describeLoad, describeRatio, describeSpread, printRow } from "../support/report.ts";
import { batchRequest, jsonRequest, protobufRequest, stripeRequest, unaryRequest } from "./requests.ts";
import { alternate, ratiosOf } from "../support/rounds.ts";
import { spreadOf, spreadOfAll } from "../support/statistics.ts";
import { type BenchBroker, type BenchServer, openBroker, startServer, untilReady } from "../support/weir.ts";

// `npm run bench -- ingest`: the rate, latency and cost of ingest, on servers with Kafka and without workers.

const CONNECTIONS = 32;
const BATCH = 256;
const MEBIBYTE = 1024 * 1024;

/** How long to measure. */
interface Plan {
  readonly rounds: number;
  readonly seconds: number;
  readonly memoryMinutes: number;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "5" },
      seconds: { type: "string", default: "3" },
      "memory-minutes": { type: "string", default: "1" },
    },
  });
  const plan: Plan = {
    rounds: Number(values.rounds),
    seconds: Number(values.seconds),
    memoryMinutes: Number(values["memory-minutes"]),
  };
  const names = values.only?.split(",") ?? Object.keys(ROWS);
  const unknown = names.filter((name) => !Object.hasOwn(ROWS, name));
  if (unknown.length > 0)
    throw new Error(`Unknown row: ${unknown.join(", ")}. Choose from ${Object.keys(ROWS).join(", ")}.`);
  process.stdout.write(
    `${plan.rounds} rounds of ${plan.seconds} s; load ${describeLoad()}; Node.js ${process.version}\n\n`,
  );
  await using broker = await openBroker();
  for (const name of names) await ROWS[name]?.(broker, plan);
}

const ROWS: Readonly<Record<string, (broker: BenchBroker, plan: Plan) => Promise<void>>> = {
  http: (broker, plan) => measureSingles(broker, plan, "HTTP binding, JSON", jsonRequest),
  "http-protobuf": (broker, plan) => measureSingles(broker, plan, "HTTP binding, protobuf", protobufRequest),
  connect: (broker, plan) => measureSingles(broker, plan, "Connect unary, protobuf", unaryRequest),
  "fast-path": compareFastPath,
  "api-key": compareTokens,
  "narrow-key": compareNarrowKey,
  source: compareSource,
  batch: measureBatches,
  processes: compareProcesses,
  memory: measureMemory,
};

async function measureSingles(
  broker: BenchBroker,
  plan: Plan,
  what: string,
  requestOf: (token: string) => string,
): Promise<void> {
  await using weir = await startServer(broker);
  const request = requestOf(weir.token);
  const rounds = [];
  for (let round = 0; round < plan.rounds; round++)
    rounds.push(await load(weir, { request, connections: CONNECTIONS }, plan));
  const rate = describeSpread(spreadOf(rounds.map(({ perSecond }) => perSecond)));
  const p99 = spreadOf(rounds.map((each) => each.p99)).median.toFixed(1);
  const cpu = describeCpu(rounds.map(({ microsEach }) => microsEach));
  process.stdout.write(
    `${what}, single events on ${CONNECTIONS} connections: ${rate} events/s, p99 ${p99} ms, ${cpu}\n\n`,
  );
}

/** Any content-encoding, even `identity`, sends a call through connect-node. */
async function compareFastPath(broker: BenchBroker, plan: Plan): Promise<void> {
  await using weir = await startServer(broker);
  const cpu = async (headers: readonly string[]): Promise<number | undefined> =>
    (await load(weir, { request: unaryRequest(weir.token, headers), connections: CONNECTIONS }, plan))
      .microsEach;
  const rounds = [];
  for (let round = 0; round < plan.rounds; round++)
    rounds.push({ library: await cpu(["content-encoding: identity"]), fast: await cpu([]) });
  const ratio = spreadOfAll(rounds.map(({ library, fast }) => library && fast && fast / library));
  printRow({
    what: "CreateEvent on the fast path; baseline: the same server through connect-node",
    measured: describeCpu(rounds.map(({ fast }) => fast)),
    baseline: describeCpu(rounds.map(({ library }) => library)),
    ratio: ratio === undefined ? "CPU unknown" : describeRatio(ratio),
    target: "≤ 90 %",
    isMet: ratio !== undefined && ratio.median <= 0.9,
  });
}

/** Single events show the cost of a token best. The order alternates, so that neither token gets the warmer server. */
async function compareTokens(broker: BenchBroker, plan: Plan): Promise<void> {
  await using postgres = await startDurablePostgres();
  await using database = await createTestDatabase(postgres.url);
  const key = await createApiKey({ databaseUrl: database.url }, { scopes: ["events.write"] });
  await using weir = await startServer(broker, { WEIR_DATABASE_URL: database.url });
  const measure = (token: string): Promise<Load> =>
    load(weir, { request: unaryRequest(token), connections: CONNECTIONS }, plan);
  await measure(weir.token);
  const rounds = [];
  for (let round = 0; round < plan.rounds; round++)
    rounds.push(
      round % 2 === 0
        ? { key: await measure(key), jwt: await measure(weir.token) }
        : { jwt: await measure(weir.token), key: await measure(key) },
    );
  const ratio = spreadOf(rounds.map((each) => each.key.perSecond / each.jwt.perSecond));
  printRow({
    what: "CreateEvent with an API key; baseline: the same server with a JWT",
    measured: describeLoads(rounds.map((each) => each.key)),
    baseline: describeLoads(rounds.map((each) => each.jwt)),
    ratio: describeRatio(ratio),
    target: "≥ 95 %",
    isMet: ratio.median >= 0.95,
  });
}

/** The key has five patterns, of which only the last one matches. */
async function compareNarrowKey(broker: BenchBroker, plan: Plan): Promise<void> {
  await using postgres = await startDurablePostgres();
  await using database = await createTestDatabase(postgres.url);
  const scopes = ["/accounts", "/ads/*", "/alerts", "/audit/*", "/bench/*"].map(
    (each) => `events.write:${each}`,
  );
  const narrowKey = await createApiKey({ databaseUrl: database.url }, { scopes });
  const fullKey = await createApiKey({ databaseUrl: database.url }, { scopes: ["events.write"] });
  await using weir = await startServer(broker, { WEIR_DATABASE_URL: database.url });
  const measure = (token: string): Promise<Load> =>
    load(weir, { request: unaryRequest(token), connections: CONNECTIONS }, plan);
  const { narrow, full } = await alternate(plan.rounds, {
    narrow: () => measure(narrowKey),
    full: () => measure(fullKey),
  });
  const ratio = ratiosOf(rates(narrow), rates(full));
  printRow({
    what: "CreateEvent with a key for five sources; baseline: the same server with a key for any source",
    measured: describeLoads(narrow),
    baseline: describeLoads(full),
    ratio: describeRatio(ratio),
    target: "≥ 95 %",
    isMet: ratio.median >= 0.95,
  });
}

/** Stripe's requests cost a source the most: an HMAC, a timestamp, and parsing the body for its id, type and subject. */
async function compareSource(broker: BenchBroker, plan: Plan): Promise<void> {
  await using postgres = await startDurablePostgres();
  await using database = await createTestDatabase(postgres.url);
  const token = await createApiKey({ databaseUrl: database.url });
  await using weir = await startServer(broker, {
    WEIR_DATABASE_URL: database.url,
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  });
  await untilReady(weir.port, "weir.v1.SourceService");
  const secret = `whsec_${randomBytes(24).toString("hex")}`;
  const { sources } = createWeirAdminClient({ baseUrl: `http://127.0.0.1:${weir.port}`, token });
  await sources.createSource({
    sourceId: "bench",
    source: { scheme: { provider: Provider.STRIPE } },
    secret,
  });
  const measure = (request: string): Promise<Load> => load(weir, { request, connections: CONNECTIONS }, plan);
  const { source, binding } = await alternate(plan.rounds, {
    source: () => measure(stripeRequest("bench", secret)),
    binding: () => measure(jsonRequest(weir.token)),
  });
  const ratio = ratiosOf(rates(source), rates(binding));
  printRow({
    what: "A Stripe source; baseline: the same server with single CloudEvents of the same size, in JSON",
    measured: describeLoads(source),
    baseline: describeLoads(binding),
    ratio: describeRatio(ratio),
    target: "≥ 80 %",
    isMet: ratio.median >= 0.8,
  });
}

interface Load extends LoadReport {
  /** The server's CPU time per request, in microseconds. */
  readonly microsEach: number | undefined;
}

async function load(
  { port, pid }: BenchServer,
  options: Omit<LoadOptions, "port" | "seconds" | "warmupSeconds">,
  { seconds }: Pick<Plan, "seconds">,
): Promise<Load> {
  const whole: LoadOptions = { ...options, port, seconds, warmupSeconds: 1 };
  const { result, watchedCpu } = await runClient<LoadReport>("ingest/load-task.ts", whole, [pid]);
  const requests = result.perSecond * seconds;
  return { ...result, microsEach: watchedCpu === undefined ? undefined : (watchedCpu * 1e6) / requests };
}

function rates(loads: readonly Load[]): number[] {
  return loads.map(({ perSecond }) => perSecond);
}

function describeLoads(loads: readonly Load[]): string {
  const rate = describeSpread(spreadOf(loads.map(({ perSecond }) => perSecond)));
  return `${rate} events/s, ${describeCpu(loads.map(({ microsEach }) => microsEach))}`;
}

function describeCpu(micros: readonly (number | undefined)[]): string {
  const spread = spreadOfAll(micros);
  return spread === undefined ? "CPU unknown" : `${spread.median.toFixed(0)} µs CPU each`;
}

async function measureBatches(broker: BenchBroker, plan: Plan): Promise<void> {
  await using weir = await startServer(broker);
  const request = batchRequest(weir.token, BATCH);
  const atRate = [];
  for (let round = 0; round < plan.rounds; round++)
    atRate.push(await load(weir, { request, connections: 8, perSecond: 20 }, plan));
  const most = await load(weir, { request, connections: 4 }, plan);
  const p99 = spreadOf(atRate.map((each) => each.p99));
  const p50 = spreadOf(atRate.map((each) => each.p50));
  printRow({
    what: `Batches of ${BATCH}, 20 per second: p99`,
    measured: `p50 ${p50.median.toFixed(1)} ms, p99 ${describeSpread(p99, 1)} ms`,
    ratio: `${p99.median.toFixed(1)} ms`,
    target: "< 50 ms",
    isMet: p99.median < 50,
    notes: [`back-to-back batches on 4 connections: ${Math.round(most.perSecond * BATCH)} events/s`],
  });
}

async function compareProcesses(broker: BenchBroker, plan: Plan): Promise<void> {
  await using one = await startServer(broker);
  const metricsPort = await freePort(2);
  await using two = await startServer(broker, {
    WEIR_SERVER_PROCESSES: "2",
    WEIR_METRICS_PORT: String(metricsPort),
  });
  for (const port of [metricsPort, metricsPort + 1]) await untilReady(port);
  const rounds = [];
  for (let round = 0; round < plan.rounds; round++) {
    const [first, second] = [unaryRequest(one.token), unaryRequest(two.token)];
    rounds.push({
      one: await load(one, { request: first, connections: CONNECTIONS }, plan),
      two: await load(two, { request: second, connections: CONNECTIONS }, plan),
    });
  }
  const ratio = spreadOf(rounds.map((each) => each.two.perSecond / each.one.perSecond));
  printRow({
    what: "Server processes 1 → 2, Connect unary; load generator and broker share the processors with them",
    measured: `${describeSpread(spreadOf(rounds.map((each) => each.two.perSecond)))} events/s with two`,
    baseline: `${describeSpread(spreadOf(rounds.map((each) => each.one.perSecond)))} events/s with one`,
    ratio: `${ratio.median.toFixed(2)} × (${ratio.min.toFixed(2)}–${ratio.max.toFixed(2)})`,
    target: "≥ 1.6 ×",
    isMet: ratio.median >= 1.6,
  });
}

async function measureMemory(broker: BenchBroker, { memoryMinutes }: Plan): Promise<void> {
  await using weir = await startServer(broker);
  const request = batchRequest(weir.token, 16);
  const parts = [];
  for (let part = 0; part < 10; part++) {
    await load(weir, { request, connections: CONNECTIONS }, { seconds: memoryMinutes * 6 });
    parts.push((await residentBytes(weir)) / MEBIBYTE);
  }
  // The first half is warm-up: compilation, pools and heap sizing.
  const half = parts.length / 2;
  const [early, late] = [spreadOf(parts.slice(half, half + 2)), spreadOf(parts.slice(-2))];
  const growth = late.median / early.median - 1;
  const most = Math.max(...parts);
  printRow({
    what: `Memory of the server under ${memoryMinutes} min of load, batches of 16 on ${CONNECTIONS} connections`,
    measured: `${parts.map((each) => each.toFixed(0)).join(" ")} MiB`,
    ratio: `${(growth * 100).toFixed(1)} % growth over the second half, at most ${most.toFixed(0)} MiB`,
    target: "flat (≤ 5 %), < 250 MB",
    isMet: growth <= 0.05 && most * MEBIBYTE < 250e6,
  });
}

/** The resident set size, from the server's metrics. */
async function residentBytes({ port, token }: BenchServer): Promise<number> {
  const page = await readMetrics(`http://127.0.0.1:${port}`, token);
  const bytes = /^process_memory_usage (\d+)/m.exec(page)?.[1];
  if (bytes === undefined) throw new Error("The server's metrics do not include its memory usage.");
  return Number(bytes);
}

import { parseArgs } from "node:util";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { KAFKA } from "#runtime/settings/kafka/connection.ts";

import { freePort } from "../../dev/process/ports.ts";
import { type ServerTask, runClient, startServer as startBaseline } from "../support/child-task.ts";
// Import only the types, because these files are programs.
import type { KafkaBaselineOptions } from "./kafka-baseline.ts";
import type { LoadOptions, LoadReport } from "./load-task.ts";
import type { PublishOptions } from "./publish-task.ts";
import { describeLoad, describeRatio, describeSpread, printRow } from "../support/report.ts";
import { batchRequest, EVENT_BYTES, jsonRequest, protobufRequest, unaryRequest } from "./requests.ts";
import { spreadOf, spreadOfAll } from "../support/statistics.ts";
import { type BenchBroker, type BenchServer, openBroker, startServer, untilReady } from "../support/weir.ts";

// `npm run bench -- ingest`: compares Weir's ingest with baselines measured in the same run. The rounds alternate, so
// that background load affects both sides.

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
  http: (broker, plan) =>
    compareSingles(broker, plan, {
      what: `HTTP binding, single, JSON, ${CONNECTIONS} connections; baseline: node:http with JSON.parse`,
      baseline: "ingest/http-baseline.ts",
      target: 0.5,
      request: jsonRequest,
    }),
  "http-protobuf": (broker, plan) =>
    compareSingles(broker, plan, {
      what: `HTTP binding, single, protobuf, ${CONNECTIONS} connections; baseline: node:http with fromBinary`,
      baseline: "ingest/http-baseline.ts",
      target: 0.5,
      request: protobufRequest,
    }),
  connect: (broker, plan) =>
    compareSingles(broker, plan, {
      what: `Connect unary, protobuf, ${CONNECTIONS} connections; baseline: a connect-node echo`,
      baseline: "ingest/connect-baseline.ts",
      target: 0.85,
      request: unaryRequest,
    }),
  "fast-path": compareFastPath,
  publisher: comparePublisher,
  batch: measureBatches,
  processes: compareProcesses,
  memory: measureMemory,
};

interface Comparison {
  readonly what: string;
  readonly baseline: string;
  readonly target: number;
  readonly request: (token: string) => string;
}

async function compareSingles(
  broker: BenchBroker,
  plan: Plan,
  { what, baseline: entry, target, request }: Comparison,
): Promise<void> {
  await using weir = await startServer(broker);
  await using baseline = await startBaseline(entry);
  const bytes = request(weir.token);
  const rounds: { readonly baseline: Load; readonly weir: Load }[] = [];
  for (let round = 0; round < plan.rounds; round++) {
    rounds.push({
      baseline: await load(baseline, { request: bytes, connections: CONNECTIONS }, plan),
      weir: await load(weir, { request: bytes, connections: CONNECTIONS }, plan),
    });
  }
  const ratio = spreadOf(rounds.map((each) => each.weir.perSecond / each.baseline.perSecond));
  const micros = (of: "baseline" | "weir"): string => describeCpu(rounds.map((each) => each[of].microsEach));
  const cpuRatio = spreadOfAll(
    rounds.map(({ baseline: { microsEach: least }, weir: { microsEach: own } }) =>
      least === undefined || own === undefined ? undefined : least / own,
    ),
  );
  printRow({
    what,
    measured: `${describeSpread(spreadOf(rounds.map((each) => each.weir.perSecond)))} events/s, p99 ${spreadOf(rounds.map((each) => each.weir.p99)).median.toFixed(1)} ms, ${micros("weir")}`,
    baseline: `${describeSpread(spreadOf(rounds.map((each) => each.baseline.perSecond)))} requests/s, ${micros("baseline")}`,
    ratio: describeRatio(ratio),
    target: `≥ ${target * 100} %`,
    isMet: ratio.median >= target,
    notes:
      cpuRatio === undefined ? [] : [`by CPU  ${describeRatio(cpuRatio)} (independent of background load)`],
  });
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

interface Load extends LoadReport {
  /** The server's CPU time per request, in microseconds. */
  readonly microsEach: number | undefined;
}

async function load(
  { port, pid }: Pick<ServerTask | BenchServer, "port" | "pid">,
  options: Omit<LoadOptions, "port" | "seconds" | "warmupSeconds">,
  { seconds }: Pick<Plan, "seconds">,
): Promise<Load> {
  const whole: LoadOptions = { ...options, port, seconds, warmupSeconds: 1 };
  const { result, watchedCpu } = await runClient<LoadReport>("ingest/load-task.ts", whole, [pid]);
  const requests = result.perSecond * seconds;
  return { ...result, microsEach: watchedCpu === undefined ? undefined : (watchedCpu * 1e6) / requests };
}

function describeCpu(micros: readonly (number | undefined)[]): string {
  const spread = spreadOfAll(micros);
  return spread === undefined ? "CPU unknown" : `${spread.median.toFixed(0)} µs CPU each`;
}

/** The baseline is the server's Kafka client at its best batch size. kafkajs is measured too. */
async function comparePublisher(broker: BenchBroker, plan: Plan): Promise<void> {
  await using weir = await startServer(broker);
  const used = KAFKA.settings.client.schema.parse(
    process.env["WEIR_KAFKA_CLIENT"] ?? KAFKA.settings.client.default,
  );
  const kafka = async (client: KafkaClientName, batch: number): Promise<number> => {
    const options: KafkaBaselineOptions = {
      client,
      broker: broker.address,
      topic: weir.topic,
      partitions: 12,
      valueBytes: EVENT_BYTES,
      batch,
      seconds: plan.seconds,
      warmupSeconds: 1,
    };
    return (await runClient<{ readonly perSecond: number }>("ingest/kafka-baseline.ts", options)).result
      .perSecond;
  };
  const best = async (client: KafkaClientName): Promise<number> => {
    const rates = [];
    for (const batch of [500, 2_000]) rates.push(await kafka(client, batch));
    return Math.max(...rates);
  };
  const rounds: { readonly weir: number; readonly baseline: number; readonly kafkajs: number }[] = [];
  for (let round = 0; round < plan.rounds; round++) {
    const baseline = await best(used);
    const options: PublishOptions = {
      port: weir.port,
      token: weir.token,
      seconds: plan.seconds,
      warmupSeconds: 2,
    };
    const { result } = await runClient<{ readonly perSecond: number }>("ingest/publish-task.ts", options);
    rounds.push({
      baseline,
      weir: result.perSecond,
      kafkajs: used === "kafkajs" ? baseline : await best("kafkajs"),
    });
  }
  const ratio = spreadOf(rounds.map((each) => each.weir / each.baseline));
  const toKafkajs = spreadOf(rounds.map((each) => each.weir / each.kafkajs));
  printRow({
    what: `The SDK's publisher, one process, ${EVENT_BYTES} B events; baseline: ${used} alone, its best batch`,
    measured: `${describeSpread(spreadOf(rounds.map((each) => each.weir)))} events/s`,
    baseline: `${describeSpread(spreadOf(rounds.map((each) => each.baseline)))} records/s; kafkajs ${describeSpread(spreadOf(rounds.map((each) => each.kafkajs)))}`,
    ratio: `${describeRatio(ratio)}; to kafkajs ${describeRatio(toKafkajs)}`,
    target: "≥ 60 %, and ahead of kafkajs",
    isMet: ratio.median >= 0.6 && toKafkajs.median > 1,
  });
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
  const metricsPort = await freePort();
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
    parts.push((await residentBytes(weir.port)) / MEBIBYTE);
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
async function residentBytes(port: number): Promise<number> {
  const page = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  const bytes = /^process_memory_usage (\d+)/m.exec(page)?.[1];
  if (bytes === undefined) throw new Error("The server's metrics do not include its memory usage.");
  return Number(bytes);
}

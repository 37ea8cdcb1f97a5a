import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { Pool } from "undici";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";

import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { createEvents } from "../persist/events.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { percentile } from "../support/statistics.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";

// `npm run bench -- ordinary`: the time from sending an event to receiving its webhook at modest rates, and the CPU that
// this takes, for this checkout and a released commit in turns. It reads CPU time from /proc, so it needs Linux.

const WARM_UP_SECONDS = 5;
const CONNECTIONS = 32;
/** Lets the work that one rate leaves behind finish before the next is measured. */
const QUIET_MS = 2_000;

/** CPU milliseconds per second, by process. */
type Cpu = Readonly<Record<string, number>>;

/** What sending at one rate took. The percentiles are from sent to received, in milliseconds. */
interface AtRate {
  readonly p50: number;
  readonly p99: number;
  readonly cpu: Cpu;
}

interface Result {
  readonly 500: AtRate;
  readonly 50: AtRate;
  readonly idle: Cpu;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { ...VERSION_OPTIONS, seconds: { type: "string", default: "10" } },
  });
  const seconds = positive(values, "seconds");
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  const results = await compareVersions(values, describeResult, async (version) => {
    await using weir = await install(version, broker);
    return await measure(weir, receiver, seconds);
  });
  const target = { atMost: 1.05 };
  for (const rate of [50, 500] as const)
    for (const share of ["p50", "p99"] as const)
      results.print(`sent to received at ${rate}/s, ${share}`, "ms", target, (result) => result[rate][share]);
  const loads = { "at 50/s": (result: Result) => result[50].cpu, idle: (result: Result) => result.idle };
  for (const [load, cpuOf] of Object.entries(loads)) {
    const own = (result: Result): number => cpuOf(result)["server"]! + cpuOf(result)["workers"]!;
    results.print(`CPU of server and workers, ${load}`, "ms/s", target, own);
    results.print(`CPU with PostgreSQL and Kafka, ${load}`, "ms/s", target, (result) => sum(cpuOf(result)));
  }
}

async function measure(weir: Installation, receiver: Receiver, seconds: number): Promise<Result> {
  await weir.clients.subscriptions.createSubscription({
    subscriptionId: "bench",
    subscription: { destination: { case: "webhook", value: { url: receiver.url("timed") } } },
  });
  await using stack = new AsyncDisposableStack();
  const pool = stack.adopt(new Pool(`http://127.0.0.1:${weir.port}`, { connections: CONNECTIONS }), (each) =>
    each.close(),
  );
  const headers = { authorization: `Bearer ${weir.token}`, "content-type": STRUCTURED_JSON };
  let sent = 0;

  /** Sends on schedule without waiting for responses, so that a slow response cannot hide the delay of later events. */
  async function send(rate: number, count: number): Promise<AtRate> {
    const events = createEvents(sent, count);
    sent += count;
    const cpu = startCpuClock(weir);
    const began = performance.now();
    const responses: Promise<void>[] = [];
    for (const [at, { event }] of events.entries()) {
      const early = began + (at * 1_000) / rate - performance.now();
      if (early > 0) await sleep(early);
      const body = encodeStructuredJson({ ...event, time: parseTimestamp(new Date().toISOString()) });
      responses.push(
        pool.request({ method: "POST", path: "/v1/events", headers, body }).then(async (response) => {
          const text = await response.body.text();
          if (response.statusCode >= 300)
            throw new Error(`The server returned ${response.statusCode}: ${text}`);
        }),
      );
    }
    await Promise.all(responses);
    const { ages } = await receiver.arrivals(count);
    const result = { p50: percentile(ages, 0.5), p99: percentile(ages, 0.99), cpu: cpu() };
    await sleep(QUIET_MS);
    return result;
  }

  await send(500, 500 * WARM_UP_SECONDS);
  const rates = { 500: await send(500, 250 * seconds), 50: await send(50, 50 * seconds) };
  const cpu = startCpuClock(weir);
  await sleep(seconds * 1_000);
  return { ...rates, idle: cpu() };
}

function startCpuClock(weir: Installation): () => Cpu {
  const [before, began] = [weir.cpuSeconds(), performance.now()];
  return () => {
    const elapsedMs = performance.now() - began;
    const used = Object.entries(cpuSince(weir, before));
    return Object.fromEntries(used.map(([name, seconds]) => [name, (seconds * 1e6) / elapsedMs]));
  };
}

function sum(cpu: Cpu): number {
  return Object.values(cpu).reduce((total, each) => total + each, 0);
}

function describeResult(result: Result): string[] {
  const list = (cpu: Cpu): string =>
    Object.entries({ ...cpu, all: sum(cpu) })
      .map(([name, ms]) => `${name} ${ms.toFixed(0)}`)
      .join(", ");
  const atRate = (rate: 50 | 500): string => {
    const { p50, p99, cpu } = result[rate];
    return `${rate}/s: p50 ${p50} ms, p99 ${p99} ms; CPU ms/s: ${list(cpu)}`;
  };
  return [atRate(500), atRate(50), `idle: CPU ms/s: ${list(result.idle)}`];
}

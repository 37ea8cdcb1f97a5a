import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { type AtRate, type Cpu, startCpuClock, startSteadyLoad, totalOf } from "./steady.ts";

// `npm run bench -- ordinary`: the time from sending an event to receiving its webhook at modest rates, and the CPU that
// this takes, for this checkout and a released commit in turns. It reads CPU time from /proc, so it needs Linux.

const WARM_UP_SECONDS = 5;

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
    results.print(`CPU with PostgreSQL and Kafka, ${load}`, "ms/s", target, (result) =>
      totalOf(cpuOf(result)),
    );
  }
}

async function measure(weir: Installation, receiver: Receiver, seconds: number): Promise<Result> {
  await using load = await startSteadyLoad(weir, receiver);
  await load.send(500, 500 * WARM_UP_SECONDS);
  const rates = { 500: await load.send(500, 250 * seconds), 50: await load.send(50, 50 * seconds) };
  const cpu = startCpuClock(weir);
  await sleep(seconds * 1_000);
  return { ...rates, idle: cpu() };
}

function describeResult(result: Result): string[] {
  const list = (cpu: Cpu): string =>
    Object.entries({ ...cpu, all: totalOf(cpu) })
      .map(([name, ms]) => `${name} ${ms.toFixed(0)}`)
      .join(", ");
  const atRate = (rate: 50 | 500): string => {
    const { p50, p99, cpu } = result[rate];
    return `${rate}/s: p50 ${p50} ms, p99 ${p99} ms; CPU ms/s: ${list(cpu)}`;
  };
  return [atRate(500), atRate(50), `idle: CPU ms/s: ${list(result.idle)}`];
}

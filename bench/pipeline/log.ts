import { parseArgs } from "node:util";

import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { describeLoad, listRounded } from "../support/report.ts";
import { printRatio, type Target } from "../support/rounds.ts";
import { currentVersion } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createLoad, type Load } from "./load.ts";
import { measureStoring, type Stored } from "./measure.ts";
import { type AtRate, describeAtRate, startSteadyLoad, totalOf, warmUp } from "./steady.ts";

// `npm run bench -- log`: the event log in PostgreSQL against Kafka, in turns, counting every process. It reads /proc, so it
// needs Linux.

interface Result {
  readonly 50: AtRate;
  readonly 500: AtRate;
  /** MiB by process, after sending at 50/s. */
  readonly memory: Readonly<Record<string, number>>;
  readonly stored: Stored;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      seconds: { type: "string", default: "10" },
      events: { type: "string", default: "100000" },
    },
  });
  if (process.env["WEIR_KAFKA_BROKERS"] !== undefined)
    throw new Error("Unset WEIR_KAFKA_BROKERS: only a broker that the benchmark starts can be measured.");
  const [rounds, seconds] = [positive(values, "rounds"), positive(values, "seconds")];
  const load = createLoad(Math.ceil(positive(values, "events") / BATCH_EVENTS));
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  const results = { PostgreSQL: [] as Result[], Kafka: [] as Result[] };
  for (let round = 0; round < rounds; round++) {
    for (const log of round % 2 === 0
      ? (["Kafka", "PostgreSQL"] as const)
      : (["PostgreSQL", "Kafka"] as const)) {
      const result = await measure(log === "Kafka" ? broker : undefined, receiver, seconds, load);
      results[log].push(result);
      process.stdout.write(`${log}, at a load of ${describeLoad()}\n${describe(result)}\n\n`);
    }
  }
  function print(what: string, unit: string, target: Target, valueOf: (result: Result) => number): void {
    const [ours, theirs] = [results.PostgreSQL.map(valueOf), results.Kafka.map(valueOf)];
    printRatio({ what, unit, target, ours, theirs, whose: "on Kafka" });
  }
  print("sent to received at 50/s, p50", "ms", { atMost: 0.7 }, (result) => result[50].p50);
  print("CPU at 50/s", "ms/s", { atMost: 0.6 }, (result) => totalOf(result[50].cpu));
  print("memory at 50/s", "MiB", { atMost: 0.5 }, (result) => totalOf(result.memory));
  print("sent to searchable", "events/s", { atLeast: 0.7 }, (result) => result.stored.searchable);
}

async function measure(
  broker: BenchBroker | undefined,
  receiver: Receiver,
  seconds: number,
  load: Load,
): Promise<Result> {
  await using weir = await install(await currentVersion(), broker);
  await using steady = await startSteadyLoad(weir, receiver);
  await warmUp(weir, steady);
  const rates = { 500: await steady.send(500, 250 * seconds), 50: await steady.send(50, 50 * seconds) };
  const memory = weir.mebibytes();
  await weir.clients.subscriptions.deleteSubscription({ name: "subscriptions/bench" });
  return { ...rates, memory, stored: await measureStoring(weir, load) };
}

function describe(result: Result): string {
  const atRate = (rate: 50 | 500): string => `  ${rate}/s: ${describeAtRate(result[rate])}`;
  const { searchable, cpu, bytesPerEvent } = result.stored;
  return [
    atRate(50),
    atRate(500),
    `  MiB: ${listRounded(result.memory)}`,
    `  ${Math.round(searchable)} events/s, ${Math.round(bytesPerEvent)} bytes each in PostgreSQL; CPU µs each: ${listRounded(cpu)}`,
  ].join("\n");
}

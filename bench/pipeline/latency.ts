import { parseArgs } from "node:util";

import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { compareVersions, type Comparison, VERSION_OPTIONS } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { type AtRate, startSteadyLoad, type SteadyLoad } from "./steady.ts";

// `npm run bench -- latency`: the time from sending an event to receiving its webhook at one rate, for this checkout and
// another commit. Both keep running, and take many short turns, because a p99 suffers from whatever else the machine does.

const WARM_UP_EVENTS = 3_000;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      rounds: { type: "string", default: "6" },
      rate: { type: "string", default: "500" },
      seconds: { type: "string", default: "6" },
    },
  });
  const rate = positive(values, "rate");
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  const results = await compareAtRate(values, broker, receiver, rate);
  for (const share of ["p50", "p99"] as const)
    results.print(`sent to received at ${rate}/s, ${share}`, "ms", { atMost: 1.05 }, (each) => each[share]);
  for (const name of ["server", "workers"])
    results.print(`CPU of the ${name}`, "ms/s", { atMost: 1.05 }, ({ cpu }) => cpu[name]!);
}

/** Starts and warms up both versions, and has them take turns of `--seconds` at this many events a second. */
export async function compareAtRate(
  flags: Readonly<Record<keyof typeof VERSION_OPTIONS | "seconds", string>>,
  broker: BenchBroker | undefined,
  receiver: Receiver,
  rate: number,
): Promise<Comparison<AtRate>> {
  const seconds = positive(flags, "seconds");
  await using stack = new AsyncDisposableStack();
  const loads = new Map<string, SteadyLoad>();
  return await compareVersions(flags, describe, async (version) => {
    if (!loads.has(version.root)) {
      const load = stack.use(await startSteadyLoad(stack.use(await install(version, broker)), receiver));
      await load.send(Math.max(rate, 500), WARM_UP_EVENTS);
      loads.set(version.root, load);
    }
    return await loads.get(version.root)!.send(rate, rate * seconds);
  });
}

function describe({ p50, p99, cpu, otherCpu }: AtRate): string[] {
  return [`p50 ${p50} ms, p99 ${p99} ms; CPU ms/s: ${listRounded({ ...cpu, other: otherCpu })}`];
}

import { parseArgs } from "node:util";

import { startReceiver } from "../deliveries/receiver.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { type AtRate, describeAtRate, startSteadyLoad, type SteadyLoad, warmUp } from "./steady.ts";

// `npm run bench -- latency`: the time from sending an event to receiving its webhook at one rate, for this checkout and
// another commit. Both keep running, and take many short turns, because a p99 suffers from whatever else the machine does.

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
  const [rate, seconds] = [positive(values, "rate"), positive(values, "seconds")];
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  await using stack = new AsyncDisposableStack();
  const loads = new Map<string, SteadyLoad>();
  const results = await compareVersions(
    values,
    (result: AtRate) => [describeAtRate(result)],
    async (version) => {
      if (!loads.has(version.root)) {
        const weir = stack.use(await install(version, broker));
        const load = stack.use(await startSteadyLoad(weir, receiver));
        await warmUp(weir, load);
        loads.set(version.root, load);
      }
      return await loads.get(version.root)!.send(rate, rate * seconds);
    },
  );
  for (const share of ["p50", "p99"] as const)
    results.print(`sent to received at ${rate}/s, ${share}`, "ms", { atMost: 1.05 }, (each) => each[share]);
  for (const name of ["server", "workers"])
    results.print(`CPU of the ${name}`, "ms/s", { atMost: 1.05 }, ({ cpu }) => cpu[name]!);
}

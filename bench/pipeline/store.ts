import { parseArgs } from "node:util";

import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { compareVersions, type Version, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createLoad } from "./load.ts";
import { measureStoring, type Stored } from "./measure.ts";
import { describeSearches, type Latencies, measureSearches, SEARCHES, warmUpSearches } from "./searches.ts";

// `npm run bench -- store`: stores events and then searches them over RPC, for this checkout and another commit.
// Both keep running, and take many short turns, because the speed of a shared machine changes within a minute.

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      rounds: { type: "string", default: "12" },
      events: { type: "string", default: "10000" },
      times: { type: "string", default: "30" },
    },
  });
  const batches = Math.ceil(positive(values, "events") / BATCH_EVENTS);
  const load = createLoad(batches * positive(values, "rounds"));
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await openBroker());
  const running = new Map<string, { readonly weir: Installation; readonly remaining: Uint8Array[] }>();

  async function start(version: Version) {
    const weir = stack.use(await install(version, broker));
    await measureStoring(weir, { ...load, warmUp: [], batches: load.warmUp });
    await warmUpSearches(weir);
    return { weir, remaining: [...load.batches] };
  }

  const results = await compareVersions(
    values,
    ({ searchable, cpu, latencies }: Stored & { readonly latencies: Latencies }) => [
      `${Math.round(searchable).toLocaleString("en")} events/s stored; CPU µs per event: ${listRounded(cpu)}`,
      describeSearches(latencies),
    ],
    async (version) => {
      if (!running.has(version.root)) running.set(version.root, await start(version));
      const { weir, remaining } = running.get(version.root)!;
      const stored = await measureStoring(weir, {
        ...load,
        warmUp: [],
        batches: remaining.splice(0, batches),
      });
      return {
        ...stored,
        latencies: await measureSearches(weir, (done) => done < positive(values, "times")),
      };
    },
  );
  results.print("sent to searchable", "events/s", { atLeast: 0.95 }, ({ searchable }) => searchable);
  for (const name of ["server", "workers", "postgres"])
    results.print(`CPU time per event, ${name}`, "µs", { atMost: 1.05 }, ({ cpu }) => cpu[name]!);
  for (const what of Object.keys(SEARCHES))
    results.print(`${what}, p50`, "ms", { atMost: 1.05 }, ({ latencies }) => latencies.get(what)!);
}

import { parseArgs } from "node:util";

import pg from "pg";

import { type SearchEventsRequest, Summary } from "#gen/weir/v1/search_pb.ts";

import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { compareVersions, type Version, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createLoad } from "./load.ts";
import { measureStoring, type Stored } from "./measure.ts";

// `npm run bench -- store`: stores events and then searches them over RPC, for this checkout and another commit.
// Both keep running, and take many short turns, because the speed of a shared machine changes within a minute.

const WARM_UP_TIMES = 100;
const PAGE = { summaries: [Summary.NONE] };

/** The nth request of each kind of search. */
const SEARCHES: Readonly<
  Record<string, (nth: number) => Partial<Pick<SearchEventsRequest, "filter" | "summaries">>>
> = {
  "newest page": () => PAGE,
  "page by source": (nth) => ({ ...PAGE, filter: `source = "/acme/shops/${nth % 40}"` }),
  "page by payload value": (nth) => ({ ...PAGE, filter: `data.customer.id = "c-${nth}"` }),
  "page by two words": (nth) => ({ ...PAGE, filter: `fragile ${nth % 2 === 0 ? "hopper" : "turing"}` }),
  "page with summaries": (nth) => ({ filter: `ext.tenant = t${nth % 20}` }),
};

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
    // Otherwise the plans would depend on when autovacuum came by.
    const client = new pg.Client(weir.databaseUrl);
    await client.connect();
    await client.query("vacuum (analyze) events.event");
    await client.end();
    await measureSearches(weir, WARM_UP_TIMES);
    return { weir, remaining: [...load.batches] };
  }

  const results = await compareVersions(
    values,
    ({ searchable, cpu, latencies }: Stored & { readonly latencies: ReadonlyMap<string, number> }) => [
      `${Math.round(searchable).toLocaleString("en")} events/s stored; CPU µs per event: ${listRounded(cpu)}`,
      `p50 in ms: ${Array.from(latencies, ([what, ms]) => `${what} ${ms.toFixed(2)}`).join(", ")}`,
    ],
    async (version) => {
      if (!running.has(version.root)) running.set(version.root, await start(version));
      const { weir, remaining } = running.get(version.root)!;
      const stored = await measureStoring(weir, {
        ...load,
        warmUp: [],
        batches: remaining.splice(0, batches),
      });
      return { ...stored, latencies: await measureSearches(weir, positive(values, "times")) };
    },
  );
  results.print("sent to searchable", "events/s", { atLeast: 0.95 }, ({ searchable }) => searchable);
  for (const name of ["server", "workers", "postgres"])
    results.print(`CPU time per event, ${name}`, "µs", { atMost: 1.05 }, ({ cpu }) => cpu[name]!);
  for (const what of Object.keys(SEARCHES))
    results.print(`${what}, p50`, "ms", { atMost: 1.05 }, ({ latencies }) => latencies.get(what)!);
}

/** Returns the median latency of each kind of search, in milliseconds. */
async function measureSearches(weir: Installation, times: number): Promise<ReadonlyMap<string, number>> {
  const took = new Map(Object.keys(SEARCHES).map((what): [string, number[]] => [what, []]));
  for (let nth = 0; nth < times; nth++) {
    for (const [what, requestOf] of Object.entries(SEARCHES)) {
      const began = performance.now();
      await weir.clients.search.searchEvents(requestOf(nth));
      took.get(what)!.push(performance.now() - began);
    }
  }
  return new Map(Array.from(took, ([what, all]) => [what, percentile(all, 0.5)]));
}

import { readSizes } from "#event-store/opensearch/maintenance/usage.ts";

import { createTestCluster } from "../../test/support/opensearch.ts";
import { install, type Installation } from "../support/installation.ts";
import { hasMerged, startNode, withNode } from "../support/opensearch.ts";
import { choose } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { printRatio, type Target } from "../support/rounds.ts";
import { currentVersion } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createBatches } from "./load.ts";
import { measureStoring, postgresStore, type Store, type Stored } from "./measure.ts";

// `npm run bench -- pipeline --opensearch`: an installation on PostgreSQL and one on a single OpenSearch node store the
// same events, in turns. Both keep their events, so later rounds show what a larger store costs.

/** Java compiles its hot paths during these. */
const WARM_UP_BATCHES = 250;

interface Contender {
  readonly weir: Installation;
  readonly store: Store;
}

/** Stores this many batches in each round. `stores` is a comma-separated list. */
export async function compareStores(stores: string, batches: number, rounds: number): Promise<void> {
  const names = choose(stores, ["postgres", "opensearch"], "stores");
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await openBroker());
  const take = createBatches(WARM_UP_BATCHES + rounds * batches);
  const warmUp = { warmUp: [], batches: take(WARM_UP_BATCHES) };
  const contenders = [];
  for (const name of names) {
    const { weir, store } = await (name === "postgres" ? onPostgres : onOpenSearch)(stack, broker);
    await measureStoring(weir, warmUp, store);
    contenders.push({ name, weir, store });
  }

  const results = { postgres: [] as Stored[], opensearch: [] as Stored[] };
  for (let round = 1; round <= rounds; round++) {
    const load = { warmUp: [], batches: take(batches) };
    const events = (WARM_UP_BATCHES + round * batches) * BATCH_EVENTS;
    for (const { name, weir, store } of round % 2 === 1 ? contenders : contenders.toReversed()) {
      const result = await measureStoring(weir, load, store);
      results[name].push(result);
      const { searchable, summarised: sustained, cpu, bytesPerEvent } = result;
      process.stdout.write(
        `${name.padEnd(12)}${listRounded({ events, "bytes per event": bytesPerEvent })}; events/s: ${listRounded({ searchable, sustained })}\n` +
          `${" ".repeat(12)}CPU µs per event: ${listRounded(cpu)}\n\n`,
      );
    }
  }
  if (names.length > 1) printAgainstPostgres(results.opensearch, results.postgres);
  if (results.opensearch.length > 1) printGrowth(results.opensearch);
}

function printAgainstPostgres(opensearch: readonly Stored[], postgres: readonly Stored[]): void {
  const print = (what: string, unit: string, target: Target, valueOf: (result: Stored) => number): void =>
    printRatio({
      what,
      unit,
      target,
      ours: opensearch.map(valueOf),
      theirs: postgres.map(valueOf),
      whose: "on PostgreSQL",
    });
  print("PostgreSQL's CPU per event", "µs", { atMost: 0.1 }, ({ cpu }) => cpu["postgres"]!);
  print("disk per event, for one copy", "bytes", { atMost: 0.5 }, ({ bytesPerEvent }) => bytesPerEvent);
  print("sent to searchable", "events/s", { atLeast: 0.7 }, ({ searchable }) => searchable);
  print("sustained, with background work", "events/s", { atLeast: 0.7 }, ({ summarised }) => summarised);
}

/** The server does the same work at any size, so dividing by its CPU time removes the changes in the machine's speed. */
function printGrowth(results: readonly Stored[]): void {
  const costs = results.map(
    ({ cpu }) => (cpu["workers"]! + cpu["postgres"]! + cpu["opensearch"]!) / cpu["server"]!,
  );
  printRatio({
    what: "CPU of the workers, PostgreSQL and OpenSearch per event, in the last round",
    unit: "times the server's",
    target: { atMost: 1.2 },
    ours: costs.slice(-1),
    theirs: costs.slice(0, 1),
    whose: "in the first",
  });
}

async function onPostgres(stack: AsyncDisposableStack, broker: BenchBroker): Promise<Contender> {
  const weir = stack.use(await install(await currentVersion(), broker));
  return { weir, store: postgresStore(weir) };
}

async function onOpenSearch(stack: AsyncDisposableStack, broker: BenchBroker): Promise<Contender> {
  const node = stack.use(await startNode());
  const cluster = stack.use(await createTestCluster({ urls: [node.url] }));
  const weir = stack.use(await install(await currentVersion(), broker, cluster.env));
  return {
    weir: withNode(weir, node),
    store: {
      refresh: () => cluster.request({ method: "POST", path: "/_refresh" }),
      hasCaughtUp: () => hasMerged(cluster),
      async size() {
        // Merged segments stay on disk until a refresh and a flush have released them.
        for (const path of ["/_refresh", "/_flush"]) await cluster.request({ method: "POST", path });
        const sizes = await readSizes(cluster);
        const sum = (field: "events" | "bytes"): number =>
          sizes.reduce((total, size) => total + size[field], 0);
        return { events: sum("events"), bytes: sum("bytes") };
      },
    },
  };
}

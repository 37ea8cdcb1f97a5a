import { setTimeout as sleep } from "node:timers/promises";

import { cloudEvent, createWeirClient, Stage, type WeirClient } from "../../sdk/index.ts";
import { install, type Installation } from "../support/installation.ts";
import { percentile } from "../support/statistics.ts";
import { currentVersion } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";

// `npm run bench -- types`: the time to list event types when there are 100, and after a faulty producer has put an id
// into 100,000 type names.

const BATCH = 250;
const CALLS = 100;
const REQUESTS = {
  "first page": {},
  "search with many matches": { query: "faulty" },
  "search with none": { query: "absent" },
};

/** Runs the benchmark. */
export async function run(): Promise<void> {
  await using broker = await openBroker();
  await using weir = await install(await currentVersion(), broker);
  const client = createWeirClient({ baseUrl: `http://127.0.0.1:${weir.port}`, token: weir.token });
  await storeTypes(weir, client, 0, 100);
  await measure(client);
  const few = await measure(client);
  await storeTypes(weir, client, 100, 100_000);
  for (const [what, ms] of await measure(client)) {
    const ratio = (ms / few.get(what)!).toFixed(1);
    process.stdout.write(`${what}: ${ms.toFixed(1)} ms with 100,000 types, ${ratio}× that with 100\n`);
  }
}

/** Stores one event for each number in the range, and waits until the rollups have them. */
async function storeTypes(weir: Installation, client: WeirClient, from: number, to: number): Promise<void> {
  for (let start = from; start < to; start += BATCH) {
    const events = Array.from({ length: Math.min(BATCH, to - start) }, (_, index) => {
      const id = String(start + index);
      return cloudEvent({ id, source: "/bench", type: `com.acme.faulty.${id}.updated`, time: new Date() });
    });
    await client.ingest.batchCreateEvents({ events, waitFor: Stage.STORED });
  }
  while ((await weir.count("select coalesce(sum(count), 0) from events.rollup where kind = 0")) < to)
    await sleep(200);
}

/** The median time of each request, in milliseconds. */
async function measure(client: WeirClient): Promise<ReadonlyMap<string, number>> {
  const medians = new Map<string, number>();
  for (const [what, request] of Object.entries(REQUESTS)) {
    const times: number[] = [];
    for (let call = 0; call < CALLS; call += 1) {
      const start = performance.now();
      await client.eventTypes.listEventTypes(request);
      times.push(performance.now() - start);
    }
    medians.set(what, percentile(times, 0.5));
  }
  return medians;
}

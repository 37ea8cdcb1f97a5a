import { randomUUID } from "node:crypto";
import { parseArgs } from "node:util";

import { formatEventName } from "#core/event-name.ts";
import { newCorrelationId } from "#core/journey/causes.ts";

import { type CloudEvent, cloudEvent, Stage } from "../../sdk/index.ts";
import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { describeLoad, printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { currentVersion } from "../support/versions.ts";

// `npm run bench -- chain`: measures GetEventChain among a million events, all of which are in chains of ten. Each event
// causes the next, which is the shape that takes the most queries.

const LENGTH = 10;
const BATCH = 250;
const SENDERS = 32;
const MEASURED_CHAINS = 50;
const TARGET_MS = 100;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { events: { type: "string", default: "1000000" } },
  });
  const batches = Math.ceil(positive(values, "events") / BATCH);
  await using weir = await install(await currentVersion(), undefined);
  const chains = await fill(weir, batches);
  process.stdout.write(`${(batches * BATCH).toLocaleString("en")} events; load ${describeLoad()}\n\n`);
  for (const [place, at] of Object.entries({ last: LENGTH - 1, fifth: 4, first: 0 })) {
    const took: number[] = [];
    for (const chain of chains) {
      const { source, id } = chain[at]!;
      const began = performance.now();
      const { events } = await weir.clients.search.getEventChain({ name: formatEventName(source, id) });
      took.push(performance.now() - began);
      if (events.flatMap(({ deliveries }) => deliveries).length !== LENGTH)
        throw new Error("A chain is incomplete.");
    }
    const [p50, p95] = [percentile(took, 0.5), percentile(took, 0.95)];
    printRow({
      what: `a chain of ${LENGTH} with a delivery each, from its ${place} event`,
      measured: `p50 ${p50.toFixed(1)} ms, p95 ${p95.toFixed(1)} ms`,
      ratio: `${(p95 / TARGET_MS).toFixed(2)} of the target`,
      target: `p95 < ${TARGET_MS} ms`,
      isMet: p95 < TARGET_MS,
    });
  }
}

/** Stores the events, and returns the chains to measure. Only the first chain of each batch gets deliveries. */
async function fill(weir: Installation, batches: number): Promise<CloudEvent[][]> {
  await weir.clients.subscriptions.createSubscription({
    subscriptionId: "chains",
    subscription: { filter: 'subject = "order-0"', destination: { case: "pull", value: {} } },
  });
  const measured: CloudEvent[][] = [];
  async function send(first: number): Promise<void> {
    for (let batch = first; batch < batches; batch += SENDERS) {
      const chains = Array.from({ length: BATCH / LENGTH }, (_, at) => createChain(`order-${at}`));
      if (batch % Math.ceil(batches / MEASURED_CHAINS) === 0) measured.push(chains[0]!);
      await weir.clients.ingest.batchCreateEvents(
        { events: chains.flat(), waitFor: Stage.STORED },
        { timeoutMs: 60_000 },
      );
    }
  }
  await Promise.all(Array.from({ length: SENDERS }, (_, sender) => send(sender)));
  // Otherwise autovacuum would do this during the measurement.
  await weir.query("vacuum (analyze)");
  return measured;
}

function createChain(subject: string): CloudEvent[] {
  const names = Array.from({ length: LENGTH }, (_, at) => ({ source: `/service-${at}`, id: randomUUID() }));
  const correlationid = newCorrelationId(names[0]!);
  return names.map((name, at) => {
    const cause = names[at - 1];
    const extensions = cause && { causationid: cause.id, weircausationsource: cause.source, correlationid };
    return cloudEvent({ ...name, type: `com.acme.step${at}`, subject, time: new Date(), extensions });
  });
}

import { parseArgs } from "node:util";

import { startReceiver } from "../deliveries/receiver.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { printRow } from "../support/report.ts";
import { currentVersion } from "../support/versions.ts";
import { BATCH_EVENTS, createLoad } from "./load.ts";
import { measureStoring } from "./measure.ts";
import { startSteadyLoad } from "./steady.ts";

// `npm run bench -- serve`: the peak memory of `weir serve` on PostgreSQL alone, from its start on an empty database. It
// gets single events at a low rate, and then batches as fast as it accepts them. Every event goes to a webhook.

const RATE = 50;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { seconds: { type: "string", default: "60" }, events: { type: "string", default: "100000" } },
  });
  const load = createLoad(Math.ceil(positive(values, "events") / BATCH_EVENTS));
  await using receiver = await startReceiver();
  await using weir = await install(await currentVersion(), undefined, {}, { serve: true });
  await using steady = await startSteadyLoad(weir, receiver);

  function printPeak(when: string, limit: number, note: string): void {
    const peak = Math.round(peakMebibytes(weir.server.pid));
    printRow({
      what: `peak memory ${when}`,
      measured: `${peak} MiB`,
      ratio: String(peak),
      target: `< ${limit}`,
      isMet: peak < limit,
      notes: [note],
    });
  }

  const { p50, p99 } = await steady.send(RATE, RATE * positive(values, "seconds"));
  printPeak(`at ${RATE} events/s`, 256, `sent to received: p50 ${p50} ms, p99 ${p99} ms`);

  const { searchable } = await measureStoring(weir, load);
  await receiver.arrivals((load.warmUp.length + load.batches.length) * BATCH_EVENTS);
  printPeak("under full load", 450, `${Math.round(searchable)} events/s stored while delivering`);
}

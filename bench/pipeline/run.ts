import { parseArgs } from "node:util";

import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createLoad } from "./load.ts";
import { type Accepted, measureIngest, measureStoring, type Stored } from "./measure.ts";
import { compareStores } from "./opensearch.ts";

// `npm run bench -- pipeline`: measures events from an HTTP request to a searchable row, with every role running, for
// this checkout and a released commit in turns. It reads CPU time and memory from /proc, so it needs Linux.
// `--kafka` puts the event log in Kafka. `--opensearch` compares the two stores of this
// checkout instead (opensearch.ts). `--github` sends payloads like GitHub's, and by default a tenth as many.

type Result = Stored & Accepted;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string" },
      ...VERSION_OPTIONS,
      seconds: { type: "string", default: "4" },
      github: { type: "boolean", default: false },
      kafka: { type: "boolean", default: false },
      opensearch: { type: "boolean", default: false },
      stores: { type: "string" },
    },
  });
  if (values.github && values.opensearch) throw new Error("Use either --github or --opensearch.");
  if (values.stores !== undefined && !values.opensearch) throw new Error("--stores needs --opensearch.");
  const { events = values.github ? "30000" : "300000", stores = "postgres,opensearch" } = values;
  const batches = Math.ceil(positive({ events }, "events") / BATCH_EVENTS);
  if (values.opensearch) return await compareStores(stores, batches, positive(values, "rounds"));
  const load = createLoad(batches, values.github ? "github" : undefined);
  await using broker = values.kafka ? await openBroker() : undefined;
  const results = await compareVersions(values, describeResult, async (version) => {
    await using weir = await install(version, broker);
    const stored = await measureStoring(weir, load);
    return { ...stored, ...(await measureIngest(weir, load, positive(values, "seconds"))) };
  });
  results.print("sent to searchable", "events/s", { atLeast: 0.95 }, ({ searchable }) => searchable);
  results.print(
    "sent to searchable and summarised",
    "events/s",
    { atLeast: 0.95 },
    ({ summarised }) => summarised,
  );
  results.print("batch ingest", "events/s", { atLeast: 0.95 }, ({ batch }) => batch.rate);
  results.print("single ingest", "events/s", { atLeast: 0.95 }, ({ single }) => single.rate);
  results.print(
    "peak memory of server and workers",
    "MiB",
    { atMost: 1.05 },
    ({ memory }) => memory.server + memory.workers,
  );
}

function describeResult({
  searchable,
  summarised,
  cpu,
  memory,
  bytesPerEvent,
  batch,
  single,
}: Result): string[] {
  return [
    `events/s: ${listRounded({ searchable, summarised, batch: batch.rate, single: single.rate })}`,
    `CPU µs per event: ${listRounded(cpu)}; ingest alone: ${listRounded({ batch: batch.cpu, single: single.cpu })}`,
    `peak MiB: ${listRounded(memory)}; bytes per event: ${listRounded({ PostgreSQL: bytesPerEvent })}`,
  ];
}

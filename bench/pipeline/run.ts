import { parseArgs } from "node:util";

import { encodeBatchJson } from "#core/cloudevents/batch-json.ts";
import { encodeStructuredJson } from "#core/cloudevents/structured-json.ts";

import { createEvents, EVENTS_PER_SECOND } from "../persist/events.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import {
  type Accepted,
  BATCH_EVENTS,
  type Load,
  measureIngest,
  measureStoring,
  type Stored,
} from "./measure.ts";

// `npm run bench -- pipeline`: measures events from an HTTP request to a searchable row, with every role running, for
// this checkout and a released commit in turns. It reads CPU time and memory from /proc, so it needs Linux.

const WARM_UP_BATCHES = 80;

type Result = Stored & Accepted;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string", default: "300000" },
      ...VERSION_OPTIONS,
      seconds: { type: "string", default: "4" },
    },
  });
  const load = createLoad(Math.ceil(positive(values, "events") / BATCH_EVENTS));
  await using broker = await openBroker();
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

/** Creates the request bodies for this many measured batches. */
export function createLoad(batches: number): Load {
  const all = WARM_UP_BATCHES + batches;
  // The last event is from now.
  const began = Date.now() - (all * BATCH_EVENTS * 1000) / EVENTS_PER_SECOND;
  const eventsOf = (batch: number) =>
    createEvents(batch * BATCH_EVENTS, BATCH_EVENTS, began).map(({ event }) => event);
  const bodies = Array.from({ length: all }, (_, batch) => encodeBatchJson(eventsOf(batch)));
  return {
    warmUp: bodies.slice(0, WARM_UP_BATCHES),
    batches: bodies.slice(WARM_UP_BATCHES),
    single: encodeStructuredJson(eventsOf(0)[0]!),
  };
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
  const whole = (value: number): string => Math.round(value).toLocaleString("en");
  const list = (parts: Readonly<Record<string, number>>): string =>
    Object.entries(parts)
      .map(([name, value]) => `${name} ${whole(value)}`)
      .join(", ");
  return [
    `events/s: ${list({ searchable, summarised, batch: batch.rate, single: single.rate })}`,
    `CPU µs per event: ${list(cpu)}; ingest alone: ${list({ batch: batch.cpu, single: single.cpu })}`,
    `peak MiB: ${list(memory)}; bytes per event in PostgreSQL: ${whole(bytesPerEvent)}`,
  ];
}

import { join } from "node:path";
import { parseArgs } from "node:util";

import { encodeBatchJson } from "#core/cloudevents/batch-json.ts";
import { encodeStructuredJson } from "#core/cloudevents/structured-json.ts";

import { LAUNCHER_SETTINGS } from "../../dev/database/settings.ts";
import { nodeFlags } from "../../dev/launcher/node-flags.ts";
import { checkOutReleased } from "../../test/upgrade/released.ts";
import { createEvents, EVENTS_PER_SECOND } from "../persist/events.ts";
import { choose, positive } from "../support/options.ts";
import { describeRatio, describeSpread, printRow } from "../support/report.ts";
import { ratiosOf } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { openBroker } from "../support/weir.ts";
import { install, type Version } from "./installation.ts";
import {
  type Accepted,
  BATCH_EVENTS,
  type Load,
  measureIngest,
  measureStoring,
  type Stored,
} from "./measure.ts";

// `npm run bench -- pipeline`: measures events from an HTTP request to a searchable row, with every role running, for
// this checkout and the released commit in turns. It reads CPU time and memory from /proc, so it needs Linux.

const WARM_UP_BATCHES = 80;

type Result = Stored & Accepted;
type Results = Readonly<Record<"current" | "released", Result[]>>;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string", default: "300000" },
      rounds: { type: "string", default: "3" },
      seconds: { type: "string", default: "4" },
      only: { type: "string" },
    },
  });
  const names = choose(values.only, ["current", "released"]);
  const load = createLoad(Math.ceil(positive(values, "events") / BATCH_EVENTS));
  using released = await checkOutReleased();
  const versions: Record<keyof Results, Version> = {
    current: { root: join(import.meta.dirname, "../.."), nodeFlags, postgresSettings: LAUNCHER_SETTINGS },
    released: { root: released.root, nodeFlags: () => [], postgresSettings: {} },
  };
  await using broker = await openBroker();
  const results: Results = { current: [], released: [] };
  for (let round = 0; round < positive(values, "rounds"); round++) {
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      await using weir = await install(versions[name], broker);
      const stored = await measureStoring(weir, broker.pid, load);
      const result = { ...stored, ...(await measureIngest(weir, load, positive(values, "seconds"))) };
      results[name].push(result);
      process.stdout.write(`${name.padEnd(8)}  ${describeResult(result)}\n`);
    }
  }
  if (names.length === 2) report(results);
}

function createLoad(batches: number): Load {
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
}: Result): string {
  const whole = (value: number): string => Math.round(value).toLocaleString("en");
  const list = (parts: Readonly<Record<string, number>>): string =>
    Object.entries(parts)
      .map(([name, value]) => `${name} ${whole(value)}`)
      .join(", ");
  return [
    `events/s: ${list({ searchable, summarised, batch: batch.rate, single: single.rate })}`,
    `CPU µs per event: ${list(cpu)}; ingest alone: ${list({ batch: batch.cpu, single: single.cpu })}`,
    `peak MiB: ${list(memory)}; bytes per event in PostgreSQL: ${whole(bytesPerEvent)}`,
  ].join(`\n${" ".repeat(10)}`);
}

function report({ current, released }: Results): void {
  process.stdout.write("\n");
  const row = (what: string, unit: string, target: number, valueOf: (result: Result) => number): void => {
    const [ours, theirs] = [current.map(valueOf), released.map(valueOf)];
    const ratio = ratiosOf(ours, theirs);
    printRow({
      what,
      measured: `${describeSpread(spreadOf(ours))} ${unit}`,
      baseline: `${describeSpread(spreadOf(theirs))} ${unit} at the released commit`,
      ratio: describeRatio(ratio),
      target: `${target < 1 ? "≤" : "≥"} ${Math.round(target * 100)} %`,
      isMet: target < 1 ? ratio.median <= target : ratio.median >= target,
    });
  };
  row("sent to searchable", "events/s", 1.6, ({ searchable }) => searchable);
  row("sent to searchable and summarised", "events/s", 1.6, ({ summarised }) => summarised);
  row("batch ingest", "events/s", 1.6, ({ batch }) => batch.rate);
  row("single ingest", "events/s", 1.2, ({ single }) => single.rate);
  row("peak memory of server and workers", "MiB", 0.6, ({ memory }) => memory.server + memory.workers);
}

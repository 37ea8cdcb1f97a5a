import { randomInt } from "node:crypto";
import { loadavg } from "node:os";
import { parseArgs } from "node:util";

import { DELIVER_SETTINGS, tortureDelivery } from "../test/faults/deliver.ts";
import { type KillOptions } from "../test/faults/kills.ts";
import { OPENSEARCH_PARTS, tortureOpenSearch } from "../test/faults/opensearch.ts";
import { OUTBOX_PARTS, tortureOutbox } from "../test/faults/outbox.ts";
import { type Part, type PlatformOptions, startPlatform } from "../test/faults/platform.ts";
import { torture, type TortureOptions } from "../test/faults/torture.ts";
import { tortureTenant } from "./noisy-tenant/run.ts";

// `npm run torture -- NAME`: a long fault-injection run that prints its results as JSON. It exits with 1 if an event
// was lost, duplicated, altered or invented, a poison record was not dead-lettered, an offset is unaccounted for, or a
// tail or webhook missed or reordered an event. For `outbox`, --events counts transactions. `tenant` kills nothing: it exits
// with 1 if a noisy tenant costs its neighbour too much, and its --events are the deliveries that wait for that tenant.
// With --no-kafka, the event log is in PostgreSQL, and there are two servers and two workers.

interface Options extends KillOptions<Part>, Pick<PlatformOptions, "eventLog"> {
  readonly events: number;
  /** How long `tenant` measures each of its periods. */
  readonly seconds: number;
}

interface Torture extends Pick<Options, "events" | "kills" | "parts"> {
  run(options: Options): Promise<{ readonly isWell: boolean }>;
}

const TORTURES: Readonly<Record<string, Torture>> = {
  ingest: {
    events: 1_000_000,
    kills: 50,
    parts: ["server", "broker"],
    run: (options) => tortureLog({ ...options, poison: 0, tails: 0, openWriter: false }),
  },
  persist: {
    events: 1_000_000,
    kills: 100,
    parts: ["worker", "broker", "PostgreSQL"],
    run: (options) =>
      tortureLog({ ...options, poison: Math.round(options.events / 100), tails: 0, openWriter: false }),
  },
  tail: {
    events: 100_000,
    kills: 20,
    parts: ["worker", "server"],
    run: (options) => tortureLog({ ...options, poison: 0, tails: 20, openWriter: true }),
  },
  deliver: {
    events: 200_000,
    kills: 50,
    parts: ["worker", "broker", "PostgreSQL"],
    async run(options) {
      await using platform = await startPlatform({ eventLog: options.eventLog, env: DELIVER_SETTINGS });
      return await tortureDelivery(platform, { ...options, customers: 2_000 });
    },
  },
  outbox: { events: 200_000, kills: 50, parts: OUTBOX_PARTS, run: tortureOutbox },
  opensearch: { events: 200_000, kills: 30, parts: OPENSEARCH_PARTS, run: tortureOpenSearch },
  tenant: { events: 1_000_000, kills: 0, parts: [], run: tortureTenant },
};

async function tortureLog(
  options: Omit<TortureOptions, "dataBytes" | "senders">,
): ReturnType<Torture["run"]> {
  const result = await torture({ ...options, dataBytes: 300, senders: "publisher" });
  const { events } = options;
  const { poison, audit, tails } = result;
  const problems = [
    [result.lost, result.doubled, result.altered, result.invented],
    [poison.lost, poison.unlettered, poison.invented],
  ].flat(2);
  const isWell =
    problems.length === 0 &&
    result.acknowledged === events &&
    result.rows === events &&
    poison.acknowledged === options.poison &&
    audit.stored === events &&
    audit.deadLetters === poison.rows &&
    audit.unaccounted === 0 &&
    tails.complete === events &&
    tails.twice + tails.outOfOrder + tails.invented === 0;
  const report = { isWell, ...result, perSecond: Math.round(events / result.sendingSeconds) };
  return report;
}

/** The parts to kill instead, on a platform without Kafka. */
function withoutKafka(parts: readonly Part[]): readonly Part[] {
  const instead: Partial<Record<Part, readonly Part[]>> = {
    broker: ["PostgreSQL"],
    server: ["server", "second server"],
    worker: ["worker", "second worker"],
  };
  return [...new Set(parts.flatMap((part) => instead[part] ?? part))];
}

const {
  positionals,
  values: { "no-kafka": noKafka = false, ...values },
} = parseArgs({
  allowPositionals: true,
  options: {
    events: { type: "string" },
    kills: { type: "string" },
    seed: { type: "string" },
    seconds: { type: "string" },
    "no-kafka": { type: "boolean" },
  },
});
const [name = ""] = positionals;
const chosen = Object.hasOwn(TORTURES, name) ? TORTURES[name] : undefined;
if (chosen === undefined || !Object.values(values).every((value) => /^\d+$/.test(value))) {
  process.stderr.write(
    `Usage: npm run torture -- NAME [--events N] [--kills N] [--seed N] [--seconds N] [--no-kafka]. Choose from ${Object.keys(TORTURES).join(", ")}.\n`,
  );
  process.exit(2);
}
if (noKafka && (name === "opensearch" || name === "tenant")) {
  process.stderr.write(`The run ${name} needs Kafka.\n`);
  process.exit(2);
}
const seed = Number(values.seed ?? randomInt(2 ** 31));
const say = (line: string): void => void process.stderr.write(`${new Date().toISOString()} ${line}\n`);
say(`seed ${seed}`);
const began = Date.now();
const { isWell, ...result } = await chosen.run({
  events: Number(values.events ?? chosen.events),
  kills: Number(values.kills ?? chosen.kills),
  parts: noKafka ? withoutKafka(chosen.parts) : chosen.parts,
  eventLog: noKafka ? "postgres" : "kafka",
  seconds: Number(values.seconds ?? 120),
  seed,
  say,
});
const seconds = Math.round((Date.now() - began) / 1_000);
process.stdout.write(
  `${JSON.stringify({ isWell, seed, ...result, seconds, load: loadavg()[0] }, undefined, 2)}\n`,
  // In case a library left a timer or socket open.
  () => process.exit(isWell ? 0 : 1),
);

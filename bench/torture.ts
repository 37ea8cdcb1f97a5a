import { randomInt } from "node:crypto";
import { loadavg } from "node:os";
import { parseArgs } from "node:util";

import { CLUSTER_FAULTS, tortureCluster } from "../test/faults/cluster.ts";
import { DELIVER_SETTINGS, tortureDelivery } from "../test/faults/deliver.ts";
import { type KillOptions } from "../test/support/kills.ts";
import { OPENSEARCH_PARTS, tortureOpenSearch } from "../test/faults/opensearch.ts";
import { OUTBOX_PARTS, tortureOutbox } from "../test/faults/outbox.ts";
import { type Part, type PlatformOptions, startPlatform } from "../test/faults/platform.ts";
import { tortureShop } from "../test/faults/shop.ts";
import { bundleProcesses } from "../test/support/bundle.ts";
import { createServiceFolder } from "../test/support/local-services.ts";
import { tortureTenant } from "./noisy-tenant/run.ts";

// `npm run torture -- NAME`: a long fault-injection run that prints its results as JSON. It exits with 1 if an event
// was lost, duplicated, altered or invented, a poison record was not dead-lettered, an offset is unaccounted for, or a
// tail or webhook missed or reordered an event. For `outbox`, --events counts transactions, and for `shop` orders. `tenant` kills nothing: it exits
// with 1 if a noisy tenant costs its neighbour too much, and its --events are the deliveries that wait for that tenant.
// With --no-kafka, the event log is in PostgreSQL, and there are two servers and two workers.
// With --serve, `cluster` and `tail` run two `weir serve` instead of servers and workers.

interface Options extends KillOptions<Part>, Pick<PlatformOptions, "eventLog" | "serve"> {
  readonly events: number;
  /** How long `tenant` measures each of its periods. */
  readonly seconds: number;
  /** The orders a second of `shop` with --serve. */
  readonly rate?: number;
}

interface Torture extends Pick<Options, "events" | "kills" | "parts"> {
  /** Default: see {@link withoutKafka}. */
  readonly partsWithoutKafka?: readonly Part[];
  run(options: Options): Promise<{ readonly isWell: boolean }>;
}

const TORTURES: Readonly<Record<string, Torture>> = {
  cluster: {
    events: 1_000_000,
    kills: 200,
    parts: CLUSTER_FAULTS.kafka,
    partsWithoutKafka: CLUSTER_FAULTS.postgres,
    run: (options) => tortureCluster({ ...options, poison: Math.ceil(options.events / 1_000), tails: 1 }),
  },
  tail: {
    events: 100_000,
    kills: 20,
    parts: ["worker", "server", "second worker", "second server"],
    run: (options) => tortureCluster({ ...options, poison: 0, tails: 20, openWriter: true }),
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
  shop: { events: 10_000, kills: 40, parts: ["server", ...OUTBOX_PARTS], run: tortureShop },
  opensearch: { events: 200_000, kills: 30, parts: OPENSEARCH_PARTS, run: tortureOpenSearch },
  tenant: { events: 1_000_000, kills: 0, parts: [], run: tortureTenant },
};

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
  values: { "no-kafka": noKafka = false, serve = false, ...values },
} = parseArgs({
  allowPositionals: true,
  options: {
    events: { type: "string" },
    kills: { type: "string" },
    rate: { type: "string" },
    seed: { type: "string" },
    seconds: { type: "string" },
    "no-kafka": { type: "boolean" },
    serve: { type: "boolean" },
  },
});
const [name = ""] = positionals;
const chosen = Object.hasOwn(TORTURES, name) ? TORTURES[name] : undefined;
if (chosen === undefined || !Object.values(values).every((value) => /^\d+$/.test(value))) {
  process.stderr.write(
    `Usage: npm run torture -- NAME [--events N] [--kills N] [--rate N] [--seed N] [--seconds N] [--no-kafka] [--serve]. Choose from ${Object.keys(TORTURES).join(", ")}.\n`,
  );
  process.exit(2);
}
if (noKafka && (name === "opensearch" || name === "tenant")) {
  process.stderr.write(`The run ${name} needs Kafka.\n`);
  process.exit(2);
}
if (serve && !["cluster", "shop", "tail"].includes(name)) {
  process.stderr.write("Only the runs cluster, shop and tail take --serve.\n");
  process.exit(2);
}
const seed = Number(values.seed ?? randomInt(2 ** 31));
const say = (line: string): void => void process.stderr.write(`${new Date().toISOString()} ${line}\n`);
say(`seed ${seed}`);
// The bundle restarts in a third of the time.
const { folder, remove } = createServiceFolder("weir-torture-");
process.once("exit", remove);
await bundleProcesses(folder);
process.env["WEIR_TEST_BUNDLE"] = folder;
const began = Date.now();
const { isWell, ...result } = await chosen.run({
  events: Number(values.events ?? chosen.events),
  kills: Number(values.kills ?? chosen.kills),
  parts: noKafka ? (chosen.partsWithoutKafka ?? withoutKafka(chosen.parts)) : chosen.parts,
  eventLog: noKafka ? "postgres" : "kafka",
  serve,
  ...(Number(values.rate) > 0 && { rate: Number(values.rate) }),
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

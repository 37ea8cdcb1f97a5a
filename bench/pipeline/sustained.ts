import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { ERASURE_LOCKS } from "#event-store/postgres/write/erase.ts";

import { createCustomerWebhooks, SECRET_KEY } from "../../test/support/deliveries/customers.ts";
import { openPool } from "../../test/support/postgres/query.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { type Services, startServices } from "../hop/services.ts";
import { DELAYS_MS, install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { listRounded } from "../support/report.ts";
import { timed } from "../support/rounds.ts";
import { percentile } from "../support/statistics.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { BATCH_EVENTS, createBatches } from "./load.ts";
import { poll, postBatches, STORED, SUMMARISED } from "./measure.ts";
import { describeSearches, type Latencies, measureSearches, SEARCHES } from "./searches.ts";
import { totalOf } from "./steady.ts";

// `npm run bench -- sustained`: throughput, latency and memory under a load that does not let up, for this checkout and
// another commit. bench/README.md describes the method and the options.

/** The sender waits while this many events are not stored yet. It is enough to keep the workers' batches full. */
const MAX_UNSTORED = 16_384;
/** It also waits while this many are not summarised yet, or storing could run ahead of grouping without a limit. */
const MAX_UNSUMMARISED = 65_536;
/** These events come before the measurement, so that the backlogs have reached their usual length. */
const LEAD_IN_BATCHES = (MAX_UNSUMMARISED + MAX_UNSTORED) / BATCH_EVENTS;
const POLL_MS = 100;
const SEARCH_PAUSE_MS = 50;
const ERASURE_PAUSE_MS = 500;
const PUBLISHED = { count: 40, perSecond: 20 } as const;

interface Result {
  /** The events per second that were stored and summarised. */
  readonly rate: number;
  /** The median number of stored events that were not summarised yet. */
  readonly unsummarised: number;
  readonly searches: Latencies;
  /** The milliseconds from `publish` to the handler, for each event. */
  readonly latencies: readonly number[];
  /** The milliseconds that an erasure would have waited for its locks, for each try. */
  readonly erasureWaits: readonly number[];
  /** Peak resident memory in MiB. */
  readonly memory: Readonly<Record<"server" | "workers", number>>;
}

/** How many events had been stored and summarised at one time. */
interface Progress {
  readonly at: number;
  readonly stored: number;
  readonly summarised: number;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      also: { type: "string" },
      events: { type: "string", default: "100000" },
      rate: { type: "string" },
      subscriptions: { type: "string", default: "1" },
      kafka: { type: "boolean", default: false },
      far: { type: "boolean", default: false },
      pgbouncer: { type: "boolean", default: false },
    },
  });
  const count = LEAD_IN_BATCHES + Math.ceil(positive(values, "events") / BATCH_EVENTS);
  const maxRate = values.rate === undefined ? Infinity : positive({ rate: values.rate }, "rate");
  const webhooks = { prefix: "customer", count: positive(values, "subscriptions") };
  const batches = createBatches(count)(count);
  const options = { databaseDelayMs: DELAYS_MS[values.far ? "far" : "near"], isPooled: values.pgbouncer };
  await using broker = values.kafka ? await openBroker() : undefined;
  await using receiver = await startReceiver();
  const results = await compareVersions(values, describeResult, async (version) => {
    await using weir = await install(version, broker, { WEIR_SECRET_KEYS: SECRET_KEY }, options);
    await createCustomerWebhooks(weir, { ...webhooks, url: receiver.url("fast") });
    await using services = await startServices(version, weir, { origin: "publish", subscription: "timed" });
    return await measure(weir, services, batches, maxRate);
  });
  const notWorse = { atMost: 1.1 };
  results.print("stored and summarised", "events/s", { atLeast: 0.95 }, ({ rate }) => rate);
  for (const what of Object.keys(SEARCHES))
    results.print(`${what}, p50`, "ms", notWorse, ({ searches }) => searches.get(what)!);
  results.print("publish to handler, p50", "ms", notWorse, ({ latencies }) => percentile(latencies, 0.5));
  results.print("an erasure's longest wait", "ms", notWorse, ({ erasureWaits }) => Math.max(...erasureWaits));
  results.print("peak memory of server and workers", "MiB", notWorse, ({ memory }) => totalOf(memory));
}

async function measure(
  weir: Installation,
  services: Services,
  batches: readonly Uint8Array[],
  maxRate: number,
): Promise<Result> {
  const history: Progress[] = [];
  let sent = 0;
  let isSending = true;

  /** Repeats a probe until the last event is sent, and returns all of its results. */
  async function repeat<T>(pauseMs: number, probe: () => Promise<T>): Promise<T[]> {
    const all: T[] = [];
    while (isSending) all.push(await sleep(pauseMs, await probe()));
    return all;
  }

  function hasRoom(): boolean {
    const { stored, summarised } = history.at(-1) ?? { stored: 0, summarised: 0 };
    return sent - stored < MAX_UNSTORED && sent - summarised < MAX_UNSUMMARISED;
  }

  async function* throttled(bodies: readonly Uint8Array[], rate: number): AsyncGenerator<Uint8Array> {
    const began = performance.now();
    for (const [index, body] of bodies.entries()) {
      const dueAt = began + (1_000 * index * BATCH_EVENTS) / rate;
      await poll(async () => hasRoom() && performance.now() >= dueAt, POLL_MS / 10);
      sent += BATCH_EVENTS;
      yield body;
    }
  }

  await using pool = openPool(weir.databaseUrl, 1);
  const watching = repeat(POLL_MS, async () => history.push(await readProgress(weir)));
  await postBatches(weir, throttled(batches.slice(0, LEAD_IN_BATCHES), Infinity));
  const firstMeasured = history.length;
  const [searches, latencies, erasureWaits] = await Promise.all([
    measureSearches(weir, () => isSending, SEARCH_PAUSE_MS),
    repeat(0, async () => (await services.send({ ...PUBLISHED, seed: sent })).latencies),
    repeat(ERASURE_PAUSE_MS, () => timed(1, () => pool.query(ERASURE_LOCKS))),
    postBatches(weir, throttled(batches.slice(LEAD_IN_BATCHES), maxRate)).finally(() => (isSending = false)),
    watching,
  ]);
  const measured = history.slice(firstMeasured);
  return {
    rate: rateOf(measured),
    unsummarised: percentile(
      measured.map(({ stored, summarised }) => stored - summarised),
      0.5,
    ),
    searches,
    latencies: latencies.flat(),
    erasureWaits,
    memory: { server: peakMebibytes(weir.server.pid), workers: peakMebibytes(weir.workers.pid) },
  };
}

async function readProgress(weir: Installation): Promise<Progress> {
  const [stored, summarised] = (await weir.query(
    `select json_build_array((${STORED}), (${SUMMARISED}))`,
  )) as [number, number];
  return { at: performance.now(), stored, summarised };
}

/** Summaries advance by thousands of events at a time, so the rate is taken from the first such step to the last. */
function rateOf(history: readonly Progress[]): number {
  const steps = history.filter(
    (each, index) => index > 0 && each.summarised > history[index - 1]!.summarised,
  );
  if (steps.length < 2) throw new Error("The load was too short to measure. Raise --events.");
  const first = steps[0]!;
  const last = steps.at(-1)!;
  return ((last.summarised - first.summarised) * 1_000) / (last.at - first.at);
}

function describeResult({ rate, unsummarised, searches, latencies, erasureWaits, memory }: Result): string[] {
  const spread = (all: readonly number[]): string =>
    listRounded({ p50: percentile(all, 0.5), longest: Math.max(...all) });
  return [
    `${listRounded({ "events/s": rate, "not summarised": unsummarised })}; peak MiB: ${listRounded(memory)}`,
    `publish to handler in ms: ${spread(latencies)}; an erasure's wait in ms: ${spread(erasureWaits)}`,
    describeSearches(searches),
  ];
}

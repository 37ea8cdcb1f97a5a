import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { describeLoad, listRounded, printRow } from "../support/report.ts";
import { currentVersion } from "../support/versions.ts";
import { BATCH_EVENTS, createBatches } from "./load.ts";
import { poll, postBatches, STORED } from "./measure.ts";

// `npm run bench -- terms`: the size of the term index after the workers have stored events at full speed.

const MAX_BYTES_PER_EVENT = 250;
/** The sender waits while this many events are not stored yet. It is enough to keep the workers' batches full. */
const MAX_UNSTORED = 32_768;
/** The events are generated this many requests at a time, so that memory does not grow with the run. */
const CHUNK_BATCHES = 16;
const MAX_SEND_ATTEMPTS = 10;
/** A response can have a result for each event. */
const MAX_ERROR_LENGTH = 100;
const POLL_MS = 200;

const DISTINCT_STORED = `select (${STORED}) - (select count(*) from events.duplicate)`;
const INDEX_BYTES = "select sum(pg_relation_size(relid)) from pg_partition_tree('events.event_terms_idx')";
const IS_PAUSED = `
select exists (select from pg_locks where relation = 'consumer.checkpoint'::regclass and mode = 'ShareLock')::int`;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string", default: "10000000" },
      every: { type: "string", default: "1000000" },
    },
  });
  const chunks = Math.ceil(positive(values, "events") / BATCH_EVENTS / CHUNK_BATCHES);
  const total = chunks * CHUNK_BATCHES * BATCH_EVENTS;
  await using weir = await install(await currentVersion(), undefined);
  await Promise.all([send(weir, chunks), printProgress(weir, total, positive(values, "every"))]);
  const bytes = Math.round((await weir.count(INDEX_BYTES)) / total);
  printRow({
    what: "term index per event",
    measured: `${bytes} B`,
    ratio: String(bytes),
    target: `≤ ${MAX_BYTES_PER_EVENT}`,
    isMet: bytes <= MAX_BYTES_PER_EVENT,
  });
}

async function send(weir: Installation, chunks: number): Promise<void> {
  const take = createBatches(chunks * CHUNK_BATCHES);
  for (let chunk = 0; chunk < chunks; chunk++) {
    const bodies = take(CHUNK_BATCHES);
    const sent = chunk * CHUNK_BATCHES * BATCH_EVENTS;
    await poll(async () => sent - (await weir.count(DISTINCT_STORED)) < MAX_UNSTORED, POLL_MS);
    await postWithRetries(weir, bodies);
  }
}

/** One request that times out on a busy machine must not end a long run. What is sent twice is stored once. */
async function postWithRetries(weir: Installation, bodies: readonly Uint8Array[]): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await postBatches(weir, bodies);
    } catch (error) {
      if (attempt === MAX_SEND_ATTEMPTS) throw error;
      process.stdout.write(`Sending again after ${String(error).slice(0, MAX_ERROR_LENGTH)}\n`);
      await sleep(1_000 * attempt);
    }
  }
}

/** Prints a line after every so many events, until all are stored. */
async function printProgress(weir: Installation, total: number, every: number): Promise<void> {
  let stored = 0;
  while (stored < total) {
    const before = stored;
    const next = Math.min(total, (Math.floor(stored / every) + 1) * every);
    const began = performance.now();
    const samples = { all: 0, paused: 0 };
    while (stored < next) {
      await sleep(POLL_MS);
      stored = await weir.count(DISTINCT_STORED);
      samples.paused += await weir.count(IS_PAUSED);
      samples.all += 1;
    }
    const figures = listRounded({
      "index bytes per event": (await weir.count(INDEX_BYTES)) / stored,
      "events/s": ((stored - before) * 1_000) / (performance.now() - began),
      "% of the time paused": (100 * samples.paused) / samples.all,
    });
    process.stdout.write(`${stored.toLocaleString("en")} events: ${figures}; load ${describeLoad()}\n`);
  }
}

import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { Summary } from "#gen/weir/v1/search_pb.ts";

import { startReceiver } from "../deliveries/receiver.ts";
import { BATCH_EVENTS, createLoad } from "../pipeline/load.ts";
import { measureStoring, postgresStore, type Stored, UNSUMMARISED } from "../pipeline/measure.ts";
import { type AtRate, startSteadyLoad } from "../pipeline/steady.ts";
import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { timed } from "../support/rounds.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";

// `npm run bench -- after-load`: `weir serve` stores a million events as fast as it can. As soon as they are stored, it is
// searched for part of a subject. Once the summaries have caught up, it delivers events beside searches of all of them.

const SUBJECT = { filter: 'subject = "*-77777*"', summaries: [Summary.NONE] };
const SEARCHES = [SUBJECT, { filter: 'ext.tenant = "t1*"' }, { filter: "" }];
const SEARCH_EVERY_MS = 500;
const HOPS = { rate: 100, count: 1_500 } as const;

interface Result extends AtRate {
  readonly stored: Stored;
  /** The longest search as soon as the load was stored, in milliseconds. */
  readonly slowest: number;
  /** The peak, in MiB. */
  readonly memory: number;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      rounds: { type: "string", default: "1" },
      events: { type: "string", default: "1000000" },
    },
  });
  const load = createLoad(Math.ceil(positive(values, "events") / BATCH_EVENTS));
  const compared = await compareVersions<Result>(
    values,
    ({ stored, p50, p99, memory }) => [
      `${Math.round(stored.searchable)} events/s searchable, ${Math.round(stored.summarised)} summarised`,
      `sent to received beside searches: p50 ${p50} ms, p99 ${p99} ms; peak memory ${Math.round(memory)} MiB`,
    ],
    async (version) => {
      await using receiver = await startReceiver();
      await using weir = await install(version, undefined, {}, { serve: true });
      const store = postgresStore(weir);
      let slowest: number | undefined;
      const stored = await measureStoring(weir, load, {
        ...store,
        // It is first called when the last event has been stored.
        async hasCaughtUp() {
          slowest ??= await searchAtOnce(weir);
          return store.hasCaughtUp();
        },
      });
      await using steady = await startSteadyLoad(weir, receiver);
      await steady.send(10 * HOPS.rate, HOPS.count);
      const hops = await besideSearches(weir, steady.send(HOPS.rate, HOPS.count));
      return { stored, slowest: slowest!, ...hops, memory: peakMebibytes(weir.server.pid) };
    },
  );
  compared.printLimit("part of a subject, once the load is stored", "ms", 1_000, ({ slowest }) => slowest);
  compared.printLimit("peak memory", "MiB", 512, ({ memory }) => memory);
  compared.print("p99 from sent to received, beside searches", "ms", { atMost: 1 }, ({ p99 }) => p99);
}

/** Searches for part of a subject three times, and returns the longest time, even if that search timed out. */
async function searchAtOnce(weir: Installation): Promise<number> {
  process.stdout.write(`${await weir.count(UNSUMMARISED)} events are not summarised yet\n`);
  const took: number[] = [];
  while (took.length < 3) {
    let outcome = "answered";
    const search = () =>
      weir.clients.search.searchEvents(SUBJECT).catch((error: Error) => (outcome = error.message));
    took.push(await timed(1, search));
    process.stdout.write(`after ${Math.round(took.at(-1)!)} ms: ${outcome}\n`);
  }
  return Math.max(...took);
}

/** Searches on a schedule until the work is done, so that a faster version does not get more searches. */
async function besideSearches<T>({ clients }: Installation, work: Promise<T>): Promise<T> {
  const done = work.then(() => true);
  for (let nth = 0; ; nth++) {
    const due = sleep(SEARCH_EVERY_MS, false);
    await clients.search.searchEvents(SEARCHES[nth % SEARCHES.length]!);
    if (await Promise.race([done, due])) return work;
  }
}

import { setTimeout as sleep } from "node:timers/promises";

import { request } from "undici";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";

import { createEvents, type Payloads } from "../persist/events.ts";
import { BATCH_EVENTS, createBatches } from "../pipeline/load.ts";
import { measureStoring } from "../pipeline/measure.ts";
import { totalOf } from "../pipeline/steady.ts";
import { install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { listRounded } from "../support/report.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { percentile } from "../support/statistics.ts";
import { compareVersions, currentVersion, type Version } from "../support/versions.ts";
import { aggregate } from "./questions.ts";

// What aggregations cost the writing of events. These parts fill installations of their own through the API.

/** A kind of events whose storing is measured. */
export interface StoredKind {
  readonly what: string;
  readonly payloads: Payloads | undefined;
  readonly perRound: number;
  /** The target for the ratio to the other version. */
  readonly atMost: number;
}

const USUAL_KINDS: readonly StoredKind[] = [
  { what: "the usual events", payloads: undefined, perRound: 20_000, atMost: 1.04 },
  { what: "payloads like GitHub's", payloads: "github", perRound: 5_000, atMost: 1.15 },
];

/** Most of such a payload is in an array. */
export const ORDERS: StoredKind = {
  what: "orders with lines",
  payloads: "lines",
  perRound: 20_000,
  atMost: 1.05,
};

/** It leaves out the term index, whose size swings by a fifth of the store's with the timing of its merges. */
const STORE_BYTES = `select sum(case when relkind = 'r' then pg_total_relation_size(pg_class.oid) else -pg_relation_size(pg_class.oid) end)
  from pg_class join pg_am on pg_am.oid = relam where (relkind = 'r' or amname = 'gin') and relnamespace = 'events'::regnamespace`;

/** Compares storing with the release. Both keep running and take turns. Fewer `events` than a million shorten the turns. */
export async function measureStore(
  flags: Parameters<typeof compareVersions>[0],
  events: number,
  kinds: readonly StoredKind[] = USUAL_KINDS,
): Promise<void> {
  for (const { what, payloads, perRound, atMost } of kinds) {
    const batches = Math.ceil((perRound * Math.min(1, events / 1_000_000)) / BATCH_EVENTS);
    const rounds = positive(flags, "rounds");
    const take = createBatches(batches * (rounds + 1), payloads);
    const [warmUp, ...turns] = Array.from({ length: rounds + 1 }, () => take(batches));
    await using stack = new AsyncDisposableStack();
    const running = new Map<string, { readonly weir: Installation; readonly bytes: number; done: number }>();

    async function start(version: Version) {
      const weir = stack.use(await install(version, undefined));
      await measureStoring(weir, { warmUp: [], batches: warmUp! });
      return { weir, bytes: await weir.count(STORE_BYTES), done: 0 };
    }

    const results = await compareVersions<{ cpu: Readonly<Record<string, number>>; bytes: number }>(
      flags,
      ({ cpu, bytes }) => [`CPU µs per event: ${listRounded(cpu)}; ${Math.round(bytes)} bytes per event`],
      async (version) => {
        if (!running.has(version.root)) running.set(version.root, await start(version));
        const state = running.get(version.root)!;
        const { cpu } = await measureStoring(state.weir, { warmUp: [], batches: turns[state.done++]! });
        // Tables grow in steps, so this is the growth of all turns so far.
        const grown = (await state.weir.count(STORE_BYTES)) - state.bytes;
        return { cpu, bytes: grown / (state.done * batches * BATCH_EVENTS) };
      },
    );
    results.print(`CPU time per event: ${what}`, "µs", { atMost }, ({ cpu }) => totalOf(cpu));
    results.print(`the store's disk space per event: ${what}`, "bytes", { atMost }, ({ bytes }) => bytes);
  }
}

const MAX_STORED = 100_000;
const PUBLISHED = { rate: 200, count: 400 } as const;
/** What still counts as unnoticeable. */
const LATENCY_TARGETS = [
  ["p50", 0.5, 1.5],
  ["p99", 0.99, 3],
] as const;
const BESIDE = { columns: "data.amount", scans: "data.items[0].qty" } as const;

/** Compares the latency of publishing alone and beside aggregations that follow each other without a pause. */
export async function measureIngest(rounds: number, events: number): Promise<void> {
  await using weir = await install(await currentVersion(), undefined);
  const batches = Math.ceil(Math.min(events, MAX_STORED) / BATCH_EVENTS);
  await measureStoring(weir, { warmUp: [], batches: createBatches(batches)(batches) });
  let sent = batches * BATCH_EVENTS;

  /** Sends on schedule without waiting for responses, so that a slow response cannot hide the delay of later events. */
  async function publish(): Promise<number[]> {
    const began = performance.now();
    const took: Promise<number>[] = [];
    for (const { event } of createEvents(
      (sent += PUBLISHED.count),
      PUBLISHED.count,
      Date.now() - 3_600_000,
    )) {
      await sleep(Math.max(0, began + (took.length * 1_000) / PUBLISHED.rate - performance.now()));
      took.push(timed(1, () => post(weir, encodeStructuredJson(event))));
    }
    return await Promise.all(took);
  }

  const beside = (sum: string) => async (): Promise<number[]> => {
    const published = new AbortController();
    const aggregateRepeatedly = async (): Promise<void> => {
      while (!published.signal.aborted)
        await aggregate(weir.clients.search, { filter: "", sum, groupBy: ["data.currency"] });
    };
    const [took] = await Promise.all([publish().finally(() => published.abort()), aggregateRepeatedly()]);
    return took;
  };

  const took = await alternate(rounds, {
    alone: publish,
    columns: beside(BESIDE.columns),
    scans: beside(BESIDE.scans),
  });
  for (const name of ["columns", "scans"] as const)
    for (const [label, share, atMost] of LATENCY_TARGETS)
      printRatio({
        what: `publishing ${PUBLISHED.rate} events/s beside sums of ${BESIDE[name]}, ${label}`,
        unit: "ms",
        target: { atMost },
        ours: took[name].map((each) => percentile(each, share)),
        theirs: took.alone.map((each) => percentile(each, share)),
        whose: "alone",
      });
}

async function post({ port, token }: Installation, body: Uint8Array): Promise<void> {
  const headers = { authorization: `Bearer ${token}`, "content-type": STRUCTURED_JSON };
  const response = await request(`http://127.0.0.1:${port}/v1/events`, { method: "POST", headers, body });
  const text = await response.body.text();
  if (response.statusCode >= 300) throw new Error(`The server returned ${response.statusCode}: ${text}`);
}

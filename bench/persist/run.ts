import { parseArgs } from "node:util";

import { type StoredEvent } from "#core/event.ts";
import { termsOf } from "#core/search/terms.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { COPY_EVENTS, encodeRows } from "#event-store/postgres/write/event-columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { WORKERS } from "#runtime/settings/workers.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { silentLogger } from "../../test/support/logger.ts";
import { createIndexTerms } from "#event-store/postgres/maintenance/merge-terms.ts";
import { cpuSeconds } from "../support/process-usage.ts";
import { bytesOf, describeGrowth, sizesOf } from "../support/growth.ts";
import { measureConflicts } from "./conflicts.ts";
import { createEvents, LOG_PARTITIONS } from "./events.ts";
import { type Server, startServer, type Store } from "./store.ts";
import { describeLoad, describeRatio, describeSpread, printRow } from "../support/report.ts";
import { spreadOf, spreadOfAll } from "../support/statistics.ts";
import { persistBatch } from "../../test/support/persist.ts";

// `npm run bench -- persist`: stores a backlog in batches over one connection, as the persist role does, while the
// index role uses another. The baseline is a binary COPY of the same rows into the same table with only its primary
// key. The rounds alternate.

/** The input of a round. */
interface Backlog {
  readonly events: readonly StoredEvent[];
  /** The batches of each Kafka partition. */
  readonly partitions: readonly (readonly (readonly StoredEvent[])[])[];
}

/** The result of a round. */
interface Round {
  readonly perSecond: number;
  /** CPU time per event in microseconds, if the system reports it. */
  readonly client: number;
  readonly writer: number | undefined;
  readonly index: number | undefined;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "5" },
      events: { type: "string", default: "500000" },
      batch: { type: "string", default: WORKERS.settings.persistBatchRecords.default },
      "grow-to": { type: "string", default: "0" },
    },
  });
  const [rounds, count, batch, growTo] = [values.rounds, values.events, values.batch, values["grow-to"]].map(
    Number,
  ) as [number, number, number, number];
  const events = createEvents(0, count);
  const sample = events.slice(0, 1_000);
  const terms = sample.reduce((sum, { event }) => sum + termsOf(event).length, 0) / sample.length;
  process.stdout.write(
    `${rounds} rounds of ${count} events of 600 B (${terms.toFixed(1)} terms each) in batches of ${batch} over one connection; load ${describeLoad()}; Node.js ${process.version}\n\n`,
  );
  await using server = await startServer();
  await compare(server, { events, partitions: batchesByPartition(events, batch) }, rounds);
  await measureConflicts(server, rounds, batch);
  if (growTo > 0) await grow(server, growTo, batch);
}

async function compare(server: Server, backlog: Backlog, rounds: number): Promise<void> {
  const now = new Date(backlog.events[0]!.acceptTime);
  const bare = await server.createStore("bare", now);
  const indexes = await bare.query<{ name: string }>(
    "select indexrelid::regclass::text as name from pg_index where indrelid = 'events.event'::regclass and not indisprimary",
  );
  await bare.query(`drop index ${indexes.map(({ name }) => name).join(", ")}`);
  const whole = await server.createStore("whole", now);

  const baselines: Round[] = [];
  const bulks: Round[] = [];
  const ours: Round[] = [];
  let [bytes, drainSeconds]: [ReadonlyMap<string, number>, number] = [new Map(), 0];
  for (let round = 0; round < rounds; round++) {
    baselines.push(await measure(bare, backlog, copyBatch));
    bulks.push(await measure(bare, inOnePartition(backlog), copyBatch));
    ours.push(await measure(whole, backlog, await persistInto(whole), true));
    const began = performance.now();
    await using db = whole.open(1);
    await mergeTerms(db);
    drainSeconds = (performance.now() - began) / 1_000;
    bytes = await sizesOf(db);
  }
  report(backlog, { baselines, bulks, ours }, bytes, drainSeconds);
}

function report(
  { events }: Backlog,
  { baselines, bulks, ours }: Record<"baselines" | "bulks" | "ours", readonly Round[]>,
  bytes: ReadonlyMap<string, number>,
  drainSeconds: number,
): void {
  const ratioTo = (others: readonly Round[]): ReturnType<typeof spreadOf> =>
    spreadOf(ours.map(({ perSecond }, index) => perSecond / others[index]!.perSecond));
  const rate = (of: readonly Round[]): string =>
    `${describeSpread(spreadOf(of.map(({ perSecond }) => perSecond)))} events/s`;
  const cpu = (of: readonly Round[]): string => {
    const part = (name: string, values: readonly (number | undefined)[]): string => {
      const spread = spreadOfAll(values);
      return spread === undefined ? "" : `, ${name} ${spread.median.toFixed(1)}`;
    };
    return (
      `client ${spreadOf(of.map(({ client }) => client)).median.toFixed(1)}` +
      part(
        "its backend",
        of.map(({ writer }) => writer),
      ) +
      part(
        "the index role's",
        of.map(({ index }) => index),
      )
    );
  };
  const ratio = ratioTo(baselines);
  printRow({
    what: "storing a backlog with every index, one connection",
    measured: rate(ours),
    baseline: `${rate(baselines)}: binary COPY of the same batches, primary key only`,
    ratio: describeRatio(ratio),
    target: "≥ 60 %",
    isMet: ratio.median >= 0.6,
    notes: [
      `compared with COPY of 10,000 rows per transaction: ${describeRatio(ratioTo(bulks))} of ${rate(bulks)}`,
      `CPU µs per event: ${cpu(ours)}; baseline: ${cpu(baselines)}`,
      `merging the remaining terms took ${drainSeconds.toFixed(2)} s`,
    ],
  });
  const perEvent = [...bytes].map(([what, size]) => [what, size / events.length] as const);
  const total = perEvent.reduce((sum, [, size]) => sum + size, 0);
  printRow({
    what: "disk space per event, including indexes",
    measured: `${total.toFixed(0)} B: ${perEvent.map(([what, size]) => `${what} ${size.toFixed(0)}`).join(", ")}`,
    ratio: `${(total / 1_500).toFixed(2)} of the target`,
    target: "≤ 1,500 B",
    isMet: total <= 1_500,
  });
}

type StoreBatch = (db: Database, batch: readonly StoredEvent[]) => Promise<unknown>;

/** The baseline: only the rows, in one transaction per batch. */
function copyBatch(db: Database, batch: readonly StoredEvent[]): Promise<void> {
  const rows = encodeRows(batch);
  return transaction(db, async (tx) => void (await tx.pipeline([{ text: COPY_EVENTS, input: rows }])));
}

/** Stores a decoded batch the way a worker does. */
async function persistInto(store: Store): Promise<StoreBatch> {
  await using db = store.open(1);
  const claims: Claim[] = [];
  for (let partition = 0; partition < LOG_PARTITIONS; partition++)
    claims.push(
      await takeOver(db, { group: "weir.persist.v1", topic: "weir.events.v1", partition, owner: "bench" }),
    );
  return async (at, batch) => {
    const { partition, offset } = batch.at(-1)!.position;
    const result = await persistBatch(at, claims[partition]!, {
      events: batch,
      deadLetters: [],
      skips: [],
      nextOffset: offset + 1n,
    });
    if (result.outcome !== "stored" || result.written !== batch.length)
      throw new Error(`A batch of the benchmark was not stored: ${JSON.stringify(result)}`);
  };
}

/** Runs one round on an empty table. Partitions run concurrently, and each partition's batches in order. */
async function measure(
  store: Store,
  { events, partitions }: Backlog,
  storeBatch: StoreBatch,
  isIndexed = false,
): Promise<Round> {
  await store.query("truncate events.event");
  await store.query("checkpoint");
  return load(store, { events, partitions }, storeBatch, isIndexed);
}

async function load(
  store: Store,
  { events, partitions }: Backlog,
  storeBatch: StoreBatch,
  isIndexed: boolean,
): Promise<Round> {
  await using db = store.open(1);
  await using indexing = store.open(1);
  const [writer, indexer] = [await pidOf(db), await pidOf(indexing)];
  const stopping = new AbortController();
  const role = createIndexTerms({
    db: indexing,
    telemetry: createTelemetry(silentLogger),
    log: silentLogger,
  });
  const indexed = isIndexed ? role.run(stopping.signal) : Promise.resolve();
  const before = [cpuSeconds([writer]), cpuSeconds([indexer])];
  const cpu = process.cpuUsage();
  const began = performance.now();
  await Promise.all(
    partitions.map(async (batches) => {
      for (const batch of batches) await storeBatch(db, batch);
    }),
  );
  const seconds = (performance.now() - began) / 1_000;
  const { user, system } = process.cpuUsage(cpu);
  stopping.abort();
  await indexed;
  const micros = (after: number | undefined, from: number | undefined): number | undefined =>
    after === undefined || from === undefined ? undefined : ((after - from) * 1e6) / events.length;
  return {
    perSecond: events.length / seconds,
    client: (user + system) / events.length,
    writer: micros(cpuSeconds([writer]), before[0]),
    index: isIndexed ? micros(cpuSeconds([indexer]), before[1]) : undefined,
  };
}

async function pidOf(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ pid: number }>("select pg_backend_pid() as pid");
  return rows[0]!.pid;
}

/** Fills one table and reports how the cost changes as it grows. */
async function grow(server: Server, upTo: number, batch: number): Promise<void> {
  const step = 250_000;
  const store = await server.createStore("growing", new Date(Date.UTC(2026, 10, 1)));
  const storeBatch = await persistInto(store);
  const rates: number[] = [];
  for (let first = 0; first < upTo; first += step) {
    const events = createEvents(first, step);
    const round = await load(
      store,
      { events, partitions: batchesByPartition(events, batch) },
      storeBatch,
      true,
    );
    rates.push(round.perSecond);
    await using db = store.open(1);
    const growth = { rows: first + step, writer: round.writer, index: round.index, bytes: await bytesOf(db) };
    process.stdout.write(
      `${round.perSecond.toFixed(0)} events/s, client CPU ${round.client.toFixed(1)} µs per row; ${describeGrowth(growth)}\n`,
    );
  }
  const million = (from: number): number => spreadOf(rates.slice(from, from + 4)).median;
  const ratio = million(rates.length - 4) / million(0);
  printRow({
    what: `rate as the table grows: the last million of ${upTo.toLocaleString("en")} compared with the first`,
    measured: `${million(rates.length - 4).toFixed(0)} events/s`,
    baseline: `${million(0).toFixed(0)} events/s`,
    ratio: `${(ratio * 100).toFixed(1)} %`,
    target: "≥ 90 %",
    isMet: ratio >= 0.9,
  });
}

function batchesByPartition(events: readonly StoredEvent[], batch: number): Backlog["partitions"] {
  return Array.from({ length: LOG_PARTITIONS }, (_, partition) => {
    const mine = events.filter(({ position }) => position.partition === partition);
    return batchesOf(mine, batch);
  });
}

function inOnePartition({ events }: Backlog): Backlog {
  return { events, partitions: [batchesOf(events, 10_000)] };
}

function batchesOf(events: readonly StoredEvent[], batch: number): StoredEvent[][] {
  return Array.from({ length: Math.ceil(events.length / batch) }, (_, index) =>
    events.slice(index * batch, (index + 1) * batch),
  );
}

import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { type StoredEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type EventStore } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { createTestDatabase } from "../../test/support/database.ts";
import {
  createServiceFolder,
  startLocalOpenSearch,
  startLocalPostgres,
} from "../../test/support/local-services.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { createTestCluster } from "../../test/support/opensearch.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { percentile } from "../support/statistics.ts";
import { CHUNK, createChunk, LOG_PARTITIONS, TOPIC } from "./events.ts";

// `npm run bench -- indices`: compares reads of an OpenSearch store that has 90 daily indices with one that has three. An
// event is committed before each read, so each needs a refresh. WEIR_TEST_OPENSEARCH_URL names a node to use.

const DAY_MS = 86_400_000;
const EVENTS_PER_DAY = 10 * LOG_PARTITIONS;
const READS_PER_ROUND = 5;

/** Reads after `event` was committed. */
type Read = (store: EventStore<Tx>, event: StoredEvent) => Promise<unknown>;

const READS: Readonly<Record<string, Read>> = {
  "a first page": (store) =>
    store.page({
      filter: undefined,
      visibility: ALL_EVENTS,
      now: Date.now(),
      order: "time desc",
      after: undefined,
      size: 50,
    }),
  "a tail's read of a new event": (store, { position: { partition, offset } }) =>
    store.readLog(TOPIC, {
      visibility: ALL_EVENTS,
      from: new Map([[partition, offset]]),
      to: new Map([[partition, offset + 1n]]),
      bytes: 2 ** 22,
    }),
};

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({ args: [...args], options: { rounds: { type: "string", default: "9" } } });
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-bench-");
  stack.defer(remove);
  const postgres = await startLocalPostgres(folder);
  stack.defer(postgres.stop);
  let url = process.env["WEIR_TEST_OPENSEARCH_URL"];
  if (url === undefined) {
    const { nodes, stop } = await startLocalOpenSearch(folder, { jvmOptions: ["-Xms2g", "-Xmx2g"] });
    stack.defer(stop);
    url = nodes[0]!.url;
  }
  const few = await fill(stack, postgres.urlOf("postgres"), url, 3);
  const many = await fill(stack, postgres.urlOf("postgres"), url, 90);
  for (const [what, read] of Object.entries(READS)) {
    const took = await alternate(Number(values.rounds), { few: () => few(read), many: () => many(read) });
    printRatio({
      what: `${what}, with 90 indices`,
      unit: "ms",
      target: { atMost: 1.5 },
      ours: took.many,
      theirs: took.few,
      whose: "with three",
    });
  }
}

/** Stores the events of some days, up to today. The result measures a read's median time in milliseconds. */
async function fill(
  stack: AsyncDisposableStack,
  postgresUrl: string,
  openSearchUrl: string,
  days: number,
): Promise<(read: Read) => Promise<number>> {
  const { url } = stack.use(await createTestDatabase(postgresUrl));
  const db = stack.use(
    createDatabase({
      url,
      poolSize: 2,
      applicationName: "weir bench",
      statementTimeoutMs: 30_000,
      connectTimeoutMs: 10_000,
      logger: silentLogger,
    }),
  );
  const cluster = stack.use(await createTestCluster({ urls: [openSearchUrl], indexDays: 1 }));
  const store = createOpenSearchStore(cluster, db);
  const samples = createChunk(0, CHUNK);
  let count = 0;
  async function commit(size: number, daysAgo: number): Promise<readonly StoredEvent[]> {
    const time = parseTimestamp(new Date(Date.now() - daysAgo * DAY_MS).toISOString());
    const events = Array.from({ length: size }, (): StoredEvent => {
      const nth = count++;
      const sample = samples[nth % samples.length]!;
      const [partition, offset] = [nth % LOG_PARTITIONS, BigInt(Math.floor(nth / LOG_PARTITIONS))];
      const event = { ...sample.event, id: String(nth), time };
      return { ...sample, event, position: { topic: TOPIC, partition, offset } };
    });
    await transaction(db, await store.write([{ events, logSince: "-infinity" }]));
    return events;
  }
  for (let daysAgo = days - 1; daysAgo >= 0; daysAgo--) await commit(EVENTS_PER_DAY, daysAgo);
  await store.usage();

  return async (read) => {
    const took: number[] = [];
    while (took.length < READS_PER_ROUND) {
      const [event] = await commit(1, 0);
      // A refresh waits for up to 200 ms after the one before, which is no cost.
      await sleep(200);
      const began = performance.now();
      await read(store, event!);
      took.push(performance.now() - began);
    }
    return percentile(took, 0.5);
  };
}

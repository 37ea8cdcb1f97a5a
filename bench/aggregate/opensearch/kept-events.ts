import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { type EventBatch } from "#core/store/writer.ts";
import { type Cluster, openCluster } from "#event-store/opensearch/cluster.ts";
import { createGroupUpkeep, updateGroups } from "#event-store/opensearch/groups/upkeep.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { withTenant } from "#event-store/row-groups/collect.ts";
import { migrate, prepareStore, recordLog } from "#event-store/setup.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { cacheFolder } from "../../../dev/broker/jars.ts";
import { LAUNCHER_SETTINGS } from "../../../dev/database/settings.ts";
import { createServiceFolder, startLocalPostgres } from "../../../test/support/local-services.ts";
import { silentLogger } from "../../../test/support/logger.ts";
import { poll } from "../../pipeline/measure.ts";
import { CHUNK, createChunk, FACET_EXTENSIONS } from "../../search/events.ts";
import { hasMerged, startNode } from "../../support/opensearch.ts";

// The events of the search benchmarks in OpenSearch, with their row groups in a PostgreSQL of its own. The files of both are
// kept in the shared cache, and each run works on a copy.

/** How many events there are, and over how many days. */
export interface Size {
  readonly events: number;
  readonly days: number;
}

/** A running node and its PostgreSQL. */
export interface Stores extends AsyncDisposable {
  readonly databaseUrl: string;
  readonly cluster: Cluster;
  /** The settings that make Weir use the node. */
  readonly settings: Readonly<Record<string, string>>;
}

const INDEX_PREFIX = "bench";
const PASSWORD_FILE = "password";
/** The default of WEIR_PERSIST_BATCH. */
const BATCH_EVENTS = 500;
const WRITERS = 3;

/** Starts the stores on a copy of the kept events. It writes those first if there are none, or if `refill` is set. */
export async function openKeptEvents(size: Size, refill: boolean): Promise<Stores> {
  const kept = join(cacheFolder(), `bench-opensearch-${size.events}-${size.days}`);
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-bench-");
  stack.defer(remove);
  if (refill) rmSync(kept, { recursive: true, force: true });
  if (existsSync(kept)) await copyFolder(kept, folder);
  else await createKept(folder, kept, size);
  const stores = stack.use(await startStores(folder));
  const owned = stack.move();
  return { ...stores, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

async function createKept(folder: string, kept: string, size: Size): Promise<void> {
  process.stdout.write(
    `Writing ${size.events.toLocaleString("en")} events to OpenSearch, once, for ${kept}\n`,
  );
  const began = performance.now();
  writeFileSync(join(folder, PASSWORD_FILE), randomBytes(16).toString("hex"), { mode: 0o600 });
  await fill(folder, size);
  const partial = `${kept}.partial`;
  rmSync(partial, { recursive: true, force: true });
  await copyFolder(folder, partial);
  renameSync(partial, kept);
  process.stdout.write(`That took ${Math.round((performance.now() - began) / 1_000)} s.\n\n`);
}

/** Unlike `fs.cp`, it keeps the files' owners. */
async function copyFolder(from: string, to: string): Promise<void> {
  await promisify(execFile)("cp", ["-a", `${from}/.`, to]);
}

async function startStores(folder: string): Promise<Stores> {
  await using stack = new AsyncDisposableStack();
  const password = readFileSync(join(folder, PASSWORD_FILE), "utf8");
  const postgres = await startLocalPostgres(folder, LAUNCHER_SETTINGS, password);
  stack.defer(postgres.stop);
  const { url } = stack.use(await startNode(folder));
  const cluster = stack.use(
    await openCluster({
      urls: [url],
      username: undefined,
      password: undefined,
      awsRegion: undefined,
      ca: undefined,
      indexPrefix: INDEX_PREFIX,
      shards: 1,
      replicas: 0,
      indexDays: undefined,
    }),
  );
  const settings = {
    WEIR_OPENSEARCH_URL: url,
    WEIR_OPENSEARCH_INDEX_PREFIX: INDEX_PREFIX,
    WEIR_OPENSEARCH_SHARDS: "1",
    WEIR_OPENSEARCH_REPLICAS: "0",
  };
  const owned = stack.move();
  const databaseUrl = postgres.urlOf("weir");
  return { databaseUrl, cluster, settings, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** Stores the events with the persist role's writer, while the maintain role's job joins their groups. */
async function fill(folder: string, size: Size): Promise<void> {
  await using stores = await startStores(folder);
  const { databaseUrl: url, cluster } = stores;
  const database = { url, logger: silentLogger };
  await migrate(database);
  await recordLog(database, "kafka");
  await prepareStore(database, cluster.config, {});
  await using db = createDatabase({
    ...database,
    poolSize: WRITERS + 2,
    applicationName: "weir bench",
    statementTimeoutMs: 60_000,
    connectTimeoutMs: 60_000,
  });
  const upkeep = { cluster, db, extensions: withTenant(FACET_EXTENSIONS), log: silentLogger };
  async function finishGroups(): Promise<void> {
    while (await updateGroups(upkeep, AbortSignal.timeout(60_000))) continue;
  }
  await finishGroups();

  const writer = createOpenSearchWriter(cluster, db, { facetExtensions: FACET_EXTENSIONS });
  async function write(partitions: Iterable<readonly EventBatch[]>): Promise<void> {
    for (const batches of partitions)
      for (const batch of batches) await transaction(db, await writer.write([batch]));
  }
  const written = new AbortController();
  const joining = createGroupUpkeep(upkeep).run(written.signal);
  try {
    for (let chunk = 0; chunk * CHUNK < size.events; chunk++) {
      const partitions = createBatches(chunk, size).values();
      await Promise.all(Array.from({ length: WRITERS }, () => write(partitions)));
    }
  } finally {
    written.abort();
    await joining;
  }
  await finishGroups();
  await cluster.request({ method: "POST", path: "/_refresh" });
  await poll(() => hasMerged(cluster), 500);
  await cluster.request({ method: "POST", path: "/_flush" });
}

/** The batches of a chunk, for each partition. */
function createBatches(chunk: number, { events, days }: Size): readonly (readonly EventBatch[])[] {
  const partitions = Map.groupBy(createChunk(chunk, events, days), ({ position }) => position.partition);
  return Array.from(partitions.values(), (all) =>
    Array.from({ length: Math.ceil(all.length / BATCH_EVENTS) }, (_, at) => {
      const batch = all.slice(at * BATCH_EVENTS, (at + 1) * BATCH_EVENTS);
      const { topic, partition, offset } = batch[0]!.position;
      const range = { topic, partition, from: offset, to: offset + BigInt(batch.length) };
      return { events: batch, logSince: "-infinity", range };
    }),
  );
}

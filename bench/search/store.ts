import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import pg from "pg";

import { migrate } from "#event-store/setup.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { encodeRows } from "#event-store/postgres/write/event-columns.ts";
import { MigrationError } from "#postgres/schema/migrate.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { createDatabase, type Database, type DatabaseOptions } from "#postgres/db/pool.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { cacheFolder } from "../../dev/broker/jars.ts";
import { acquireLock } from "../../dev/launcher/lock.ts";
import { choosePostgresLocation, type PostgresLocation } from "../../dev/database/location.ts";
import { POSTGRES_DATABASE, postgresUrl, startPostgres } from "../../dev/database/postgres.ts";
import { freePort } from "../../dev/process/ports.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { createIndexTerms } from "#event-store/postgres/maintenance/merge-terms.ts";
import { runClient } from "../support/child-task.ts";
import { cpuSeconds } from "../support/process-usage.ts";
import { bytesOf, describeGrowth } from "../support/growth.ts";
import { DAYS, END, FACET_EXTENSIONS, GROUP, LOG_PARTITIONS, TOPIC } from "./events.ts";
import type { FillOptions, FillResult } from "./fill-task.ts";
import { type EventKind, GENERATORS } from "./generators.ts";

/** A PostgreSQL with the benchmark's events. Disposing of it stops the server and keeps the data. */
export interface SearchStore extends AsyncDisposable {
  /** A superuser URL. */
  readonly url: string;
  /** Opens a new pool. */
  open(options: Partial<DatabaseOptions>): Database;
}

const FILLERS = 3;
const FILLER = "weir bench fill";
const INDEXER = "weir bench index";
const COPY = "bench_copy";
/** Progress is reported every this many rows. */
const STEP = 1_000_000;

// Durability is off, because the data can be generated again after a crash.
const FILL_SETTINGS = {
  fsync: "off",
  full_page_writes: "off",
  synchronous_commit: "off",
  wal_level: "minimal",
  max_wal_senders: "0",
  max_wal_size: "8GB",
  checkpoint_timeout: "30min",
  shared_buffers: "1GB",
  maintenance_work_mem: "512MB",
  autovacuum: "off",
};

// PostgreSQL defaults to 128 MB, and its documentation advises a quarter of the memory.
const QUERY_SETTINGS = { shared_buffers: "4GB" };

/**
 * Starts a PostgreSQL with this many events over `days`, and default settings, except for its buffers. The data is generated once
 * and kept in the shared cache. New migrations are applied to it. It is regenerated if an existing migration or the row
 * generator has changed.
 *
 * @throws Error if another process is using the data.
 */
export async function openSearchStore(
  rows: number,
  days: number = DAYS,
  kind: EventKind = "search",
): Promise<SearchStore> {
  const folder = join(cacheFolder(), `bench-${kind}-${rows}-${days}`);
  mkdirSync(join(folder, "log"), { recursive: true });
  const lock = acquireLock(join(folder, "lock"), "");
  if (!("release" in lock))
    throw new Error(`Process ${lock.pid} is using the events in ${folder}. Wait for it to finish.`);
  await using stack = new AsyncDisposableStack();
  stack.defer(() => lock.release());
  const location = await choosePostgresLocation(folder);
  const start = async (settings: Readonly<Record<string, string>>): Promise<Running> => {
    const port = await freePort();
    const child = await startPostgres({
      ...location,
      logFile: join(folder, "log", "postgres.log"),
      port,
      settings,
    });
    return { url: postgresUrl(port, location.password, POSTGRES_DATABASE), stop: () => child.stop() };
  };
  const [made, begun] = [join(folder, "made"), join(folder, "begun")];
  const wanted = fingerprint({ rows, days, kind });
  if (!(await isUpToDate(made, wanted, start))) {
    rmSync(made, { force: true });
    // An interrupted fill is resumed.
    if (!hasText(begun, wanted)) rmSync(location.dataDir, { recursive: true, force: true });
    writeFileSync(begun, wanted);
    await make(location, start, { rows, days, kind });
    renameSync(begun, made);
  }
  const { url, stop } = await start(QUERY_SETTINGS);
  stack.defer(stop);
  await updateRollups(url);
  const owned = stack.move();
  return { url, open: (options) => open(url, options), [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** A copy of a store's database, which is dropped when it is disposed of. Nothing may be connected to the original. */
export async function copyOf(store: SearchStore): Promise<SearchStore> {
  const urlOf = (database: string): string => new URL(`/${database}`, store.url).href;
  async function run(statement: string): Promise<void> {
    await using admin = store.open({ url: urlOf("template1") });
    await admin.pool.query(statement);
  }
  const drop = (): Promise<void> => run(`drop database if exists ${COPY} with (force)`);
  await drop();
  const original = new URL(store.url).pathname.slice(1);
  await run(`create database ${COPY} template ${original} strategy file_copy`);
  const url = urlOf(COPY);
  return { url, open: (options) => store.open({ ...options, url }), [Symbol.asyncDispose]: drop };
}

type Size = Pick<FillOptions, "rows" | "days" | "kind">;

interface Running {
  readonly url: string;
  readonly stop: () => Promise<void>;
}

type Start = (settings: Readonly<Record<string, string>>) => Promise<Running>;

/** A hash of some encoded rows. It changes if the code generates or encodes rows differently. */
function fingerprint({ rows, days, kind }: Size): string {
  return createHash("sha256")
    .update(encodeRows(GENERATORS[kind](0, rows, days)))
    .digest("hex");
}

/** Whether the data is complete and matches this code. Applies any new migrations. */
async function isUpToDate(made: string, wanted: string, start: Start): Promise<boolean> {
  if (!hasText(made, wanted)) return false;
  const { url, stop } = await start({});
  try {
    await migrate({ url, logger: silentLogger, now: new Date(END) });
    return true;
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return false;
  } finally {
    await stop();
  }
}

function hasText(file: string, text: string): boolean {
  return existsSync(file) && readFileSync(file, "utf8") === text;
}

function open(url: string, options: Partial<DatabaseOptions>): Database {
  return createDatabase({
    url,
    poolSize: 1,
    applicationName: "weir bench",
    statementTimeoutMs: 3_600_000,
    connectTimeoutMs: 60_000,
    logger: silentLogger,
    ...options,
  });
}

async function make(location: PostgresLocation, start: Start, size: Size): Promise<void> {
  const { rows, days } = size;
  const began = performance.now();
  const say = (line: string): void => {
    const seconds = ((performance.now() - began) / 1_000).toFixed(0);
    process.stdout.write(`${seconds.padStart(6)} s  ${line}\n`);
  };
  say(`generating ${rows.toLocaleString("en")} events over ${days} days, once, in ${location.dataDir}`);
  const { url, stop } = await start(FILL_SETTINGS);
  try {
    await migrate({ url, logger: silentLogger, now: new Date(END) });
    await fill(url, size, say);
    await passCheckpoints(url, rows);
    say("vacuuming and analyzing");
    const client = new pg.Client({ connectionString: url });
    await client.connect();
    await client.query("vacuum (analyze) events.event");
    await client.query("checkpoint");
    await client.end();
    say("done\n");
  } finally {
    await stop();
  }
}

/**
 * Copies the events in from several processes while the index role merges terms. Reports the cost per row after each
 * {@link STEP}.
 */
async function fill(url: string, size: Size, say: (line: string) => void): Promise<void> {
  await using db = open(url, {});
  await using indexing = open(url, { applicationName: INDEXER });
  const filled = new AbortController();
  const role = createIndexTerms({
    db: indexing,
    telemetry: createTelemetry(silentLogger),
    log: silentLogger,
  });
  const merged = role.run(filled.signal);
  const watched = watchGrowth(db, say, filled.signal);
  try {
    await Promise.all(
      Array.from({ length: FILLERS }, (_, index) =>
        runClient<FillResult>("search/fill-task.ts", {
          url,
          applicationName: FILLER,
          ...size,
          index,
          of: FILLERS,
        } satisfies FillOptions),
      ),
    );
  } finally {
    filled.abort();
    await Promise.all([merged, watched]);
    await mergeTerms(db);
  }
}

async function watchGrowth(db: Database, say: (line: string) => void, signal: AbortSignal): Promise<void> {
  // Includes connections that have since closed.
  const spent = { [FILLER]: new Map<number, number>(), [INDEXER]: new Map<number, number>() };
  const sum = (of: ReadonlyMap<number, number>): number =>
    [...of.values()].reduce((all, each) => all + each, 0);
  const countRows = async (): Promise<number> => {
    const { rows } = await db.pool.query<{ rows: string }>(
      "select sum(n_live_tup)::text as rows from pg_stat_all_tables where schemaname = 'events' and relname ~ '^event_2'",
    );
    return Number(rows[0]!.rows);
  };
  let last = { rows: await countRows(), writer: 0, index: 0 };
  while (!signal.aborted) {
    const { rows: backends } = await db.pool.query<{ pid: number; name: typeof FILLER | typeof INDEXER }>({
      text: "select pid, application_name as name from pg_stat_activity where application_name = any($1)",
      values: [[FILLER, INDEXER]],
    });
    for (const { pid, name } of backends)
      spent[name].set(pid, cpuSeconds([pid]) ?? spent[name].get(pid) ?? 0);
    const now = { rows: await countRows(), writer: sum(spent[FILLER]), index: sum(spent[INDEXER]) };
    const more = now.rows - last.rows;
    if (more >= STEP) {
      const micros = (what: "writer" | "index"): number => ((now[what] - last[what]) * 1e6) / more;
      const cost = { writer: micros("writer"), index: micros("index") };
      say(describeGrowth({ rows: now.rows, ...cost, bytes: await bytesOf(db) }));
      last = now;
    }
    await sleep(1_000, undefined, { signal }).catch(() => undefined);
  }
}

/** Advances the checkpoints as if the persist role had stored the events. */
async function passCheckpoints(url: string, rows: number): Promise<void> {
  await using db = open(url, {});
  for (let partition = 0; partition < LOG_PARTITIONS; partition++) {
    await takeOver(db, { group: GROUP, topic: TOPIC, partition, owner: "bench" });
    await db.pool.query(
      "update consumer.checkpoint set next_offset = $3, high_water = $3 where topic = $1 and partition = $2",
      [TOPIC, partition, Math.ceil((rows - partition) / LOG_PARTITIONS)],
    );
  }
}

/** Builds the row groups again, as this checkout builds them. */
export async function regroup({ url }: SearchStore): Promise<void> {
  await using db = open(url, {});
  await db.pool.query("truncate events.row_group; update events.rollup_era set grouped_offset = 0");
  await updateRollups(url);
}

/** Brings the rollups and row groups up to date, as the maintain role does once storing has paused. */
async function updateRollups(url: string): Promise<void> {
  await using db = open(url, {});
  while (((await rollUp(db))?.lag ?? 0) > 0);
  while (((await groupRows(db, { extensions: FACET_EXTENSIONS, minOffsets: 1 }))?.lag ?? 0) > 0);
}

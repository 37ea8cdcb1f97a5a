import { createHash } from "node:crypto";
import { readdir, readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type pg from "pg";

import { Client } from "#postgres-client/client.ts";
import { type Logger } from "#runtime/log.ts";

import { queryRow, withTimeout } from "../db/sessions/connection.ts";
import { UnsupportedDatabaseError } from "../db/errors.ts";
import { createDatabase, type Database } from "../db/pool.ts";
import { setUpSession } from "../db/sessions/session.ts";
import { describeUnsupportedProcesses } from "../db/version-gate.ts";
import { checkChosenDatabase } from "./chosen-database.ts";
import { watchMigration } from "./migration-watch.ts";
import { describeTooOld, TOO_OLD_REMEDY } from "./minimum-version.ts";
import { repairSequences } from "../db/sequences.ts";

/** Options for {@link applyMigrations}. */
export interface MigrationOptions {
  /** `postgres://user:password@host:port/database`, as a user who may create schemas. */
  readonly url: string;
  /** How long a login may take. Default 10,000. */
  readonly connectTimeoutMs?: number | undefined;
  /** Logs every migration applied. On a new database, it does so at the level debug. */
  readonly logger: Logger;
  /** The folder with the SQL files. Default: Weir's migrations/. */
  readonly folder?: string;
  /** How long to wait for another process that is migrating. Default 60,000. */
  readonly lockWaitMs?: number;
  /** How often to check that PostgreSQL is still running a file. Default: 20 seconds. */
  readonly watchIntervalMs?: number;
  /** Succeeds without a change on a newer schema whose minimum version allows this code, as after a rollback. */
  readonly allowsNewer?: boolean | undefined;
}

/** The event store's part in migrating. */
interface StoreSetup {
  /** PostgreSQL settings for the session that applies the files. */
  readonly settings: Readonly<Record<string, string>>;
  /** Runs after the last file, before another process can migrate. */
  setUp(): Promise<void>;
}

/** The database cannot be migrated. The message is one line that says what to do. */
export class MigrationError extends Error {
  override readonly name = "MigrationError";
}

interface Migration {
  readonly name: string;
  readonly text: string;
  readonly sha256: string;
}

const MIGRATIONS = fileURLToPath(new URL("../../../migrations/", import.meta.url));
const APPLICATION_NAME = "weir migrate";
const CONNECT_TIMEOUT_MS = 10_000;
/** The limit on every statement but those of a migration file. */
const STATEMENT_TIMEOUT_MS = 60_000;
/** The longest delay of a timer. pg cannot turn its timeout off for one statement. */
const UNLIMITED_MS = 2 ** 31 - 1;
const UNDEFINED_TABLE = "42P01";

// The table new_database tells the migration that records the event log that no earlier release has used this database, even
// if the first run is interrupted. That migration drops it.
const CREATE_HISTORY = `
do $$ begin
  if to_regclass('migration.applied') is not null then return; end if;
  create schema if not exists migration;
  create table migration.applied (
    name text primary key, sha256 text not null, applied_at timestamptz not null default now()
  );
  create table if not exists migration.new_database ();
end $$`;

/**
 * Advances sequences that are behind, applies the pending migrations, sets up the event store, and returns the names of
 * the files applied. Only one process migrates at a time.
 *
 * Files run in name order, each in its own transaction. A file whose first line is `-- no transaction` runs outside
 * one. It must be a single idempotent statement, because it can run without being recorded. Files have no timeout,
 * but wait at most 10 s for a lock, because every reader and writer would queue behind them.
 *
 * @throws MigrationError if a file fails. Also, before anything changes, if the database is unsupported, is ahead of the
 * code or has another application's schema under one of Weir's names, if an applied file has changed, or if files are
 * pending while a process below the minimum version is connected.
 * @throws ForeignDatabaseError as {@link checkChosenDatabase} does.
 */
export async function applyMigrations(
  options: MigrationOptions,
  store: StoreSetup,
): Promise<readonly string[]> {
  const { url, logger, connectTimeoutMs = CONNECT_TIMEOUT_MS } = options;
  const migrations = await readMigrations(options.folder ?? MIGRATIONS);
  const client = new Client({
    connectionString: url,
    application_name: APPLICATION_NAME,
    connectionTimeoutMillis: connectTimeoutMs,
    query_timeout: STATEMENT_TIMEOUT_MS,
  });
  client.on("error", () => {}); // the running statement reports the error
  try {
    await client.connect();
    await setUp(client, url, connectTimeoutMs, store.settings);
    const database = await checkChosenDatabase(client, url);
    if (database !== undefined) logger.info("Using the database", { database });
    // Checked before the lock too, so that a restart does not wait for the rest of a newer version's migrations.
    if ((await findPending(client, migrations, options)) === "newer") return [];
    await lock(client, options.lockWaitMs ?? 60_000);
    const pending = await findPending(client, migrations, options);
    if (pending === "newer") return [];
    if (pending.length > 0) await checkPreconditions(client, pending);
    await client.query(CREATE_HISTORY);
    await repairSequences(client, logger);
    const { pid } = await queryRow<{ pid: number }>(
      client,
      "select pg_backend_pid() as pid",
      STATEMENT_TIMEOUT_MS,
    );
    await using observer = openMigrationPool(options);
    // On a new database, a line for each file would bury the rest of the first start's log.
    const isNew = pending.length === migrations.length;
    for (const migration of pending) {
      using _watch = watchMigration(client, pid, observer, options.watchIntervalMs);
      await apply(client, migration);
      logger[isNew ? "debug" : "info"]("Migration applied", { name: migration.name });
    }
    await store.setUp();
    return pending.map(({ name }) => name);
  } finally {
    await client.end(); // also releases the advisory lock
  }
}

/**
 * Returns the names of the migrations that have not been applied. It uses the probe connection, and rejects if the
 * database is unavailable.
 */
export async function pendingMigrations(db: Pick<Database, "probes">): Promise<readonly string[]> {
  return (await compareSchema(db)).pending;
}

/** The difference between a database's migrations and this code's, as file names. */
export interface SchemaDifference {
  /** Not applied yet. */
  readonly pending: readonly string[];
  /** Applied by a later version of Weir. */
  readonly unknown: readonly string[];
}

/** Like {@link pendingMigrations}, but also reports migrations that this code does not know. */
export async function compareSchema(db: Pick<Database, "probes">): Promise<SchemaDifference> {
  const names = await migrationNames(MIGRATIONS);
  const history = await db.probes.query<{ present: boolean }>(
    "select to_regclass('migration.applied') is not null as present",
  );
  if (!history.rows[0]!.present) return { pending: names, unknown: [] };
  const { rows } = await db.probes.query<{ name: string }>("select name from migration.applied");
  const applied = new Set(rows.map(({ name }) => name));
  const known = new Set(names);
  return {
    pending: names.filter((name) => !applied.has(name)),
    unknown: [...applied].filter((name) => !known.has(name)).toSorted(),
  };
}

/** Opens a pool for the work that follows the migrations. */
export function openMigrationPool({
  url,
  logger,
  connectTimeoutMs = CONNECT_TIMEOUT_MS,
}: MigrationOptions): Database {
  return createDatabase({
    url,
    poolSize: 1,
    applicationName: APPLICATION_NAME,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    connectTimeoutMs,
    logger,
  });
}

async function setUp(
  client: pg.Client,
  url: string,
  timeoutMs: number,
  own: StoreSetup["settings"],
): Promise<void> {
  try {
    const settings = { lock_timeout: "10s", ...own };
    await setUpSession(client, { url, timeoutMs, settings });
  } catch (error) {
    // Without its cause, so that callers do not take it for an outage and wait.
    throw error instanceof UnsupportedDatabaseError ? new MigrationError(error.message) : error;
  }
}

async function migrationNames(folder: string): Promise<readonly string[]> {
  return (await readdir(folder)).filter((name) => name.endsWith(".sql")).toSorted();
}

async function readMigrations(folder: string): Promise<readonly Migration[]> {
  const read = async (name: string): Promise<Migration> => {
    const text = (await readFile(`${folder}/${name}`, "utf8")).replaceAll("\r\n", "\n");
    return { name, text, sha256: createHash("sha256").update(text).digest("hex") };
  };
  return Promise.all((await migrationNames(folder)).map(read));
}

// Polls instead of blocking: a blocked statement holds a snapshot, and the other process's CREATE INDEX CONCURRENTLY
// would wait for that snapshot.
async function lock(client: pg.Client, waitMs: number): Promise<void> {
  const deadline = Date.now() + waitMs;
  for (;;) {
    const { rows } = await client.query<{ locked: boolean }>(
      "select pg_try_advisory_lock(hashtext('weir.migrate')) as locked",
    );
    if (rows[0]!.locked) return;
    if (Date.now() >= deadline)
      throw new MigrationError(
        `Another process has been migrating this database for ${waitMs} ms. Wait for it to finish, then try again.`,
      );
    await sleep(Math.min(200, waitMs));
  }
}

/** Like {@link SchemaDifference}, and also the applied files whose hash has changed. */
export interface HistoryDifference extends SchemaDifference {
  readonly changed: readonly string[];
}

/** Compares the table migration.applied, if it exists, with Weir's migration files. It changes nothing. */
export async function compareHistory(
  client: pg.ClientBase,
  migrations?: readonly Migration[],
): Promise<HistoryDifference> {
  const files = migrations ?? (await readMigrations(MIGRATIONS));
  const { rows } = await client
    .query<{ name: string; sha256: string }>(
      'select name, sha256 from migration.applied order by name collate "C"',
    )
    .catch((error: unknown) => {
      if ((error as pg.DatabaseError).code === UNDEFINED_TABLE) return { rows: [] };
      throw error;
    });
  const applied = new Map(rows.map(({ name, sha256 }) => [name, sha256]));
  const known = new Map(files.map(({ name, sha256 }) => [name, sha256]));
  return {
    pending: [...known.keys()].filter((name) => !applied.has(name)),
    unknown: [...applied.keys()].filter((name) => !known.has(name)),
    changed: [...known.keys()].filter((name) => applied.has(name) && applied.get(name) !== known.get(name)),
  };
}

async function findPending(
  client: pg.Client,
  migrations: readonly Migration[],
  { allowsNewer = false }: MigrationOptions,
): Promise<readonly Migration[] | "newer"> {
  const { pending, unknown, changed } = await compareHistory(client, migrations);
  const isNewer = unknown.length > 0;
  const tooOld = isNewer ? await describeTooOld(client) : undefined;
  if (tooOld !== undefined) throw new MigrationError(`${tooOld} ${TOO_OLD_REMEDY}`);
  if (isNewer && (!allowsNewer || pending.length > 0))
    throw new MigrationError(
      `The database is ahead of this code: it has ${listMigrations(unknown)}. Run the newer version of Weir.`,
    );
  if (changed.length > 0)
    throw new MigrationError(
      `Migrations were edited after being applied: ${listMigrations(changed)}. Restore them and write a new migration instead.`,
    );
  return isNewer ? "newer" : migrations.filter(({ name }) => pending.includes(name));
}

async function checkPreconditions(client: pg.Client, pending: readonly Migration[]): Promise<void> {
  const taken = await describeTakenSchemas(client, pending);
  if (taken !== undefined)
    throw new MigrationError(`${taken} Nothing was changed. Give Weir a database of its own.`);
  const running = await describeUnsupportedProcesses(client);
  if (running !== undefined)
    throw new MigrationError(
      `${running} Nothing was changed. Stop it, then migrate again. See docs/operating/upgrading.md.`,
    );
}

/** Reads Weir's migrations of these names. */
export async function readNamedMigrations(names: readonly string[]): Promise<readonly Migration[]> {
  return (await readMigrations(MIGRATIONS)).filter(({ name }) => names.includes(name));
}

/** If the database already has schemas that the pending migrations would create, a sentence that names them. */
export async function describeTakenSchemas(
  client: pg.ClientBase,
  pending: readonly Migration[],
): Promise<string | undefined> {
  const wanted = pending.flatMap(({ text }) => text.match(/(?<=^create schema )\w+(?=;)/gm) ?? []);
  const { rows } = await client.query<{ name: string }>(
    "select nspname as name from pg_namespace where nspname = any ($1) order by 1",
    [wanted],
  );
  if (rows.length === 0) return undefined;
  const names = rows.map(({ name }) => name).join(", ");
  return `The database already has ${rows.length === 1 ? "a schema" : "schemas"} named ${names}.`;
}

async function apply(client: pg.Client, { name, text, sha256 }: Migration): Promise<void> {
  const recordApplied = (): Promise<unknown> =>
    client.query("insert into migration.applied (name, sha256) values ($1, $2)", [name, sha256]);
  try {
    if (text.startsWith("-- no transaction\n")) {
      await dropInvalidIndex(client, text);
      await client.query(withTimeout(text, UNLIMITED_MS));
      await recordApplied();
      return;
    }
    // On failure the transaction stays open, and closing the connection rolls it back.
    await client.query("begin");
    await client.query(withTimeout(text, UNLIMITED_MS));
    await recordApplied();
    await client.query("commit");
  } catch (error) {
    throw new MigrationError(
      `Migration ${name} failed: ${error instanceof Error ? error.message : String(error)}`,
      {
        cause: error,
      },
    );
  }
}

/** A failed concurrent build leaves an invalid index, which `if not exists` would take for a finished one. */
async function dropInvalidIndex(client: pg.Client, text: string): Promise<void> {
  const [, name, table] = /index concurrently if not exists (\w+)\s+on ([\w.]+)/.exec(text) ?? [];
  const { rows } = await client.query<{ index: string }>(
    `select indexrelid::regclass::text as index from pg_index join pg_class on pg_class.oid = indexrelid
    where not indisvalid and relname = $1 and indrelid = to_regclass($2)`,
    [name, table],
  );
  for (const { index } of rows) await client.query(`drop index concurrently ${index}`);
}

/** Names migrations in a message. A long list is shortened to its first two and a count. */
export function listMigrations(names: readonly string[]): string {
  return names.length <= 3
    ? names.join(", ")
    : `${names.slice(0, 2).join(", ")} and ${names.length - 2} more`;
}

import { type TLSSocket } from "node:tls";
import pg from "pg";

import { Client } from "#postgres-client/client.ts";
import { VERIFY_REMEDY } from "#postgres-client/tls.ts";
import { chosenDatabaseVariable } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { silentLogger } from "#runtime/log.ts";
import { requiredUpgrade } from "#runtime/versions/safe.ts";

import { type ConnectionFacts, inspectConnection, queryRow } from "./db/sessions/connection.ts";
import { DISK_REMEDY, testDisk } from "./db/health/disk.ts";
import { conditionOf, FULL_DISK, isDiskFull, isOutOfSlots, isPermissionDenied } from "./db/errors.ts";
import { createDatabase, type Database, type DatabaseTarget } from "./db/pool.ts";
import { type PoolSettings } from "./db/budget/pools.ts";
import { judgeBudgets } from "./db/budget/diagnose.ts";
import { READ_ONLY_STATE, readOnlyCause, type ReadOnlyState } from "./db/health/read-only.ts";
import { unmetRequirements, VERSIONS } from "./db/sessions/session.ts";
import { readSlots } from "./db/budget/slots.ts";
import { describeUnsupportedProcesses, findOlderProcesses, listProcesses } from "./db/version-gate.ts";
import { measureClockOffset, millisecondsOf } from "./diagnose-timing.ts";
import { adviseOnWal, readWalSettings } from "./diagnose-wal.ts";
import { connectionRemedy, messageOf, SLOW_LOGIN_REMEDY } from "./remedies.ts";
import {
  compareHistory,
  describeTakenSchemas,
  listMigrations,
  readNamedMigrations,
} from "./schema/migrate.ts";
import { describeTooOld, TOO_OLD_REMEDY } from "./schema/minimum-version.ts";

/** A finding without the name of its check. */
type Result = Omit<Finding, "check">;

/** The checks of one database by name, in the order in which they run. */
export type Checks = Readonly<
  Record<string, (client: pg.Client, facts: ConnectionFacts) => Result | Promise<Result>>
>;

/** What tells one database from another. A streaming replica has the same identity as its primary. */
interface Identity {
  /** The cluster's system identifier, or undefined if the role may not read it. */
  readonly cluster: string | undefined;
  /** The database's OID. */
  readonly database: string;
  readonly hasTables: boolean;
}

interface Diagnosis {
  readonly findings: readonly Finding[];
  /** Undefined if the connection failed. */
  readonly identity: Identity | undefined;
}

const STEP_TIMEOUT_MS = 5_000;
const TOTAL_TIMEOUT_MS = 15_000;
const MAX_CLOCK_DIFFERENCE_MS = 1_000;
const SCHEMAS = "{admin,consumer,delivery,events,migration}";

const ok = (message: string): Result => ({ status: "ok", message });
const note = (message: string, remedy: string): Result => ({ status: "note", message, remedy });
const problem = (message: string, remedy: string): Result => ({ status: "problem", message, remedy });

/**
 * Checks Weir's database and the read replica. It changes nothing, not even a session setting, takes
 * at most 15 s and the time for two logins, and never rejects.
 *
 * @param storeChecks what the event store checks in the primary.
 */
export async function diagnosePostgres(settings: PoolSettings, storeChecks: Checks): Promise<Finding[]> {
  const { database, search } = settings;
  const [primary, replica] = await Promise.all([
    diagnose("PostgreSQL", chosenDatabaseVariable() ?? "WEIR_DATABASE_URL", database, {
      ...REQUIREMENTS,
      rights: checkRights,
      schema: checkSchema,
      processes: checkProcesses,
      clock: checkClock,
      "connection limit": async (client, { pooling }) =>
        judgeBudgets(settings, await readSlots(client, STEP_TIMEOUT_MS), pooling),
      durability: checkDurability,
      tuning: checkTuning,
      disk: (client) =>
        testDisk(client).then(() => ok("It is not full. PostgreSQL cannot say how much space is left.")),
      ...storeChecks,
    }),
    search.databaseUrl === undefined
      ? undefined
      : diagnose(
          "Read replica",
          "WEIR_READ_DATABASE_URL",
          { ...database, url: search.databaseUrl },
          {
            ...REQUIREMENTS,
            rights: checkReadRights,
            processes: checkProcesses,
          },
        ),
  ]);
  return [
    ...primary.findings,
    ...(replica?.findings ?? []),
    ...checkReplica(primary.identity, replica?.identity),
  ];
}

/** Finds nothing unless both databases were reached and the primary is migrated. */
function checkReplica(primary: Identity | undefined, replica: Identity | undefined): Finding[] {
  if (primary?.hasTables !== true || replica === undefined) return [];
  const check = "Read replica contents";
  const remedy =
    "Set WEIR_READ_DATABASE_URL to a streaming replica of the database in WEIR_DATABASE_URL, or unset it.";
  const isSameCluster =
    primary.cluster === undefined || replica.cluster === undefined || primary.cluster === replica.cluster;
  if (!isSameCluster || primary.database !== replica.database) {
    const effect = replica.hasTables ? "reads would return other events" : "it lacks Weir's tables";
    return [{ check, ...problem(`It is a different database from the primary, so ${effect}.`, remedy) }];
  }
  if (replica.hasTables) return [{ check, ...ok("It is the same database as the primary.") }];
  return [
    {
      check,
      ...problem("It lacks Weir's tables, which the primary has.", "Check that replication is running."),
    },
  ];
}

const UNVERIFIED: Result = {
  status: "note",
  message: "The connection is encrypted, but the server's certificate is not verified.",
  remedy: VERIFY_REMEDY,
};

/** Connects and runs the checks. Stops at the first one that loses the connection or times out. */
async function diagnose(
  subject: string,
  variable: string,
  { url, connectTimeoutMs }: DatabaseTarget,
  checks: Checks,
): Promise<Diagnosis> {
  const findings: Finding[] = [];
  const report = (name: string, result: Result): unknown =>
    findings.push({ check: `${subject} ${name}`, ...result });
  let client: pg.Client | undefined;
  // Destroying the socket fails the running statement and every later one.
  const close = (): unknown => client?.connection.stream.destroy();
  const timer = setTimeout(close, 2 * connectTimeoutMs + TOTAL_TIMEOUT_MS);
  let current = "connection";
  let identity: Identity | undefined;
  try {
    client = new Client({
      connectionString: url,
      application_name: "weir doctor",
      connectionTimeoutMillis: connectTimeoutMs,
      query_timeout: STEP_TIMEOUT_MS,
    });
    client.on("error", () => {}); // the running statement reports the error
    const loginMs = await millisecondsOf(client.connect());
    const facts = await inspectConnection(client, url, connectTimeoutMs);
    identity = await identify(client);
    const roundTripMs = await millisecondsOf(client.query(""));
    const message = `Connected to database ${client.database} as ${client.user}. The login took ${loginMs} ms, and a round trip takes ${roundTripMs} ms.`;
    report(current, loginMs > connectTimeoutMs / 2 ? note(message, SLOW_LOGIN_REMEDY) : ok(message));
    if ((client.connection.stream as Partial<TLSSocket>).authorized === false)
      report("certificate", UNVERIFIED);
    for (const [name, check] of Object.entries(checks)) {
      current = name;
      report(name, await Promise.resolve(check(client, facts)).catch(reportRejectedQuery));
    }
    await client.end();
  } catch (error) {
    const cause = isOutOfSlots(error) || isDiskFull(error) ? `PostgreSQL ${conditionOf(error)}: ` : "";
    report(current, problem(`${cause}${messageOf(error)}.`, connectionRemedy(error, variable)));
  } finally {
    clearTimeout(timer);
    close();
  }
  return { findings, identity };
}

async function identify(client: pg.Client): Promise<Identity> {
  const { database, hasTables } = await inspect<Omit<Identity, "cluster">>(
    client,
    `select oid::text as database, ${hasTable("migration", "applied")} as "hasTables"
    from pg_database where datname = current_database()`,
  );
  const { cluster } = await inspect<{ cluster: string }>(
    client,
    "select system_identifier::text as cluster from pg_control_system()",
  ).catch((error: unknown) => {
    // A provider may withhold this function.
    if (error instanceof pg.DatabaseError) return { cluster: undefined };
    throw error;
  });
  return { cluster, database, hasTables };
}

/** Turns an error that leaves the connection usable into a result, and rethrows any other. */
function reportRejectedQuery(error: unknown): Result {
  if (!(error instanceof pg.DatabaseError)) throw error;
  if (isDiskFull(error)) return problem(`PostgreSQL ${FULL_DISK}: ${error.message}.`, DISK_REMEDY);
  return problem(
    `The check failed: ${error.message}.`,
    isPermissionDenied(error)
      ? "Give the role the rights in docs/operating/postgresql.md."
      : "Look for the cause in PostgreSQL's log, then run the check again.",
  );
}

const REQUIREMENTS: Checks = {
  version: (_, facts) => unmet(facts, "version") ?? judgeVersion(facts),
  encoding: (_, facts) => unmet(facts, "encoding") ?? ok("The encoding is UTF8."),
  pooler: (_, facts) =>
    unmet(facts, "pooler") ??
    ok(facts.pooling === "none" ? "No connection pooler was detected." : "The pooler is in session mode."),
};

function judgeVersion({ version, minor }: ConnectionFacts): Result {
  if (version > VERSIONS.newest)
    return note(
      `Weir has not been tested with PostgreSQL ${version}.`,
      `Prefer PostgreSQL ${VERSIONS.oldest} to ${VERSIONS.newest}, or upgrade Weir.`,
    );
  const release = `${version}.${minor}`;
  const upgrade = requiredUpgrade("PostgreSQL", release);
  if (upgrade === undefined) return ok(`PostgreSQL ${release} is supported.`);
  return note(
    `PostgreSQL ${release} is supported, but has known vulnerabilities.`,
    `Install the newest minor release, at least ${upgrade}. See docs/operating/security-updates.md#postgresql.`,
  );
}

function unmet(facts: ConnectionFacts, name: "version" | "encoding" | "pooler"): Result | undefined {
  const requirement = unmetRequirements(facts)[name];
  return requirement && { status: "problem", ...requirement };
}

/** Returns the first row of a query, within the time limit of a check. */
export function inspect<Row extends pg.QueryResultRow>(client: pg.Client, text: string): Promise<Row> {
  return queryRow(client, text, STEP_TIMEOUT_MS);
}

/** A pool for a check of `weir doctor` that reads Weir's tables. It gives up quickly, and logs nothing. */
export function openDoctorPool({ url, connectTimeoutMs }: DatabaseTarget): Database {
  return createDatabase({
    url,
    poolSize: 1,
    applicationName: "weir doctor",
    statementTimeoutMs: STEP_TIMEOUT_MS,
    connectTimeoutMs,
    logger: silentLogger,
  });
}

/** SQL: whether a table exists. Unlike to_regclass, it needs no right on the schema. */
function hasTable(schema: string, table: string): string {
  return `exists (select from pg_tables where schemaname = '${schema}' and tablename = '${table}')`;
}

async function checkRights(client: pg.Client): Promise<Result> {
  const readOnly = readOnlyCause(await inspect<ReadOnlyState>(client, READ_ONLY_STATE));
  if (readOnly !== undefined) return { status: "problem", ...readOnly };
  const { canCreate, role, database, owner } = await inspect<{
    canCreate: boolean;
    role: string;
    database: string;
    owner: string | null;
  }>(
    client,
    `select has_database_privilege(current_database(), 'create')
        and (has_database_privilege(current_database(), 'temporary') or ${hasTable("delivery", "subscription")}) as "canCreate",
      quote_ident(current_user) as role, quote_ident(current_database()) as database,
      (select quote_ident(min(tableowner)) from pg_tables
        where schemaname = any ('${SCHEMAS}') and not pg_has_role(tableowner, 'usage')) as owner`,
  );
  if (owner !== null)
    return problem(
      `Weir's tables belong to ${owner}, so ${role} can neither migrate nor maintain them.`,
      `Connect as ${owner}, or run \`grant ${owner} to ${role}\`.`,
    );
  if (!canCreate)
    return problem(
      `${role} lacks the rights that migrations need.`,
      `Run \`grant create, temporary on database ${database} to ${role}\`.`,
    );
  return ok(`${role} can migrate and maintain the database.`);
}

async function checkReadRights(client: pg.Client): Promise<Result> {
  const { denied, hasTables } = await inspect<{ denied: string | null; hasTables: boolean }>(
    client,
    `select min(nspname || '.' || relname) as denied, ${hasTable("migration", "applied")} as "hasTables"
    from pg_class join pg_namespace n on n.oid = relnamespace
    where nspname in ('consumer', 'delivery', 'events') and relkind in ('r', 'p')
      and not (has_schema_privilege(n.oid, 'usage') and has_table_privilege(pg_class.oid, 'select'))`,
  );
  return denied === null
    ? ok(
        hasTables ? "The role can read Weir's tables." : "There are no tables whose rights could be checked.",
      )
    : problem(`The role cannot read ${denied}.`, "Connect as the tables' owner, or grant pg_read_all_data.");
}

async function checkSchema(client: pg.Client): Promise<Result> {
  const { pending, unknown, changed } = await compareHistory(client);
  const taken = await describeTakenSchemas(client, await readNamedMigrations(pending));
  if (taken !== undefined) return problem(taken, "Give Weir a database of its own.");
  const { isMigrated } = await inspect<{ isMigrated: boolean }>(
    client,
    `select ${hasTable("migration", "applied")} as "isMigrated"`,
  );
  if (!isMigrated)
    return note("The database has not been migrated yet.", `Run \`${weirCommand("migrate")}\`.`);
  const tooOld = await describeTooOld(client);
  if (tooOld !== undefined) return problem(tooOld, TOO_OLD_REMEDY);
  if (changed.length > 0)
    return problem(
      `Migrations were edited after being applied: ${listMigrations(changed)}.`,
      "Restore the files, or install Weir again.",
    );
  if (unknown.length > 0)
    return note(
      `A newer version of Weir has applied ${listMigrations(unknown)}.`,
      "Upgrade this installation.",
    );
  if (pending.length > 0)
    return note(`Pending migrations: ${listMigrations(pending)}.`, `Run \`${weirCommand("migrate")}\`.`);
  return ok("The schema is up to date.");
}

async function checkProcesses(client: pg.Client): Promise<Result> {
  const unsupported = await describeUnsupportedProcesses(client);
  if (unsupported !== undefined)
    return problem(
      unsupported,
      "Stop it, because it cannot run at the same time as this version. See docs/operating/upgrading.md.",
    );
  const older = await findOlderProcesses(client);
  if (older.length === 0) return ok("No older server or worker is connected.");
  return note(
    `An older version of Weir is running: ${listProcesses(older)}.`,
    "Upgrade or stop it before you use the new features of this version.",
  );
}

async function checkClock(client: pg.Client): Promise<Result> {
  const aheadMs = await measureClockOffset(client, STEP_TIMEOUT_MS);
  const differenceMs = Math.abs(aheadMs);
  if (differenceMs <= MAX_CLOCK_DIFFERENCE_MS) return ok("The clocks agree to within a second.");
  return note(
    `PostgreSQL's clock is ${Math.round(differenceMs / 1000)} s ${aheadMs > 0 ? "ahead of" : "behind"} this machine's.`,
    "Synchronise both clocks with NTP.",
  );
}

async function checkDurability(client: pg.Client, facts: ConnectionFacts): Promise<Result> {
  const { fsync, fullPageWrites, replicationRole } = await inspect<{
    fsync: boolean;
    fullPageWrites: boolean;
    replicationRole: string;
  }>(
    client,
    `select current_setting('fsync')::bool as fsync, current_setting('full_page_writes')::bool as "fullPageWrites",
      current_setting('session_replication_role') as "replicationRole"`,
  );
  if (!fsync)
    return problem(
      "fsync is off, so a power failure can lose or corrupt stored events.",
      "Set fsync = on, unless your provider makes commits durable in another way.",
    );
  if (replicationRole === "replica")
    return problem(
      "session_replication_role is replica, which disables the triggers that keep counts correct.",
      "Reset session_replication_role for Weir's role and database.",
    );
  if (!fullPageWrites)
    return note(
      "full_page_writes is off, so a power failure can corrupt pages.",
      "Set full_page_writes = on, unless the storage writes pages atomically.",
    );
  const how =
    facts.synchronousCommit === "off"
      ? ": synchronous_commit is off, but Weir turns it on for its own connections"
      : "";
  return ok(
    `Commits are durable in Weir's own database${how}. This check does not cover your applications' databases, which hold outboxes and inboxes.`,
  );
}

async function checkTuning(client: pg.Client): Promise<Result> {
  const advice = adviseOnWal(await readWalSettings(client, STEP_TIMEOUT_MS));
  if (advice.length === 0) return ok("Compression and checkpoints keep the write-ahead log small.");
  return note(
    "Writing an event takes more write-ahead log or CPU time than it needs to.",
    `If your provider allows it, set ${advice.join(", ")}. See docs/operating/scaling.md#the-write-ahead-log.`,
  );
}

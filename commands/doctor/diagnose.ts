import { setTimeout as sleep } from "node:timers/promises";

import { type UsedLog } from "#event-log/log.ts";
import { diagnoseEventLog, loadEventLogLibraries } from "#event-log/open.ts";
import { topicsOf } from "#event-log/topics.ts";
import { diagnosePostgres, openDoctorPool } from "#postgres/diagnose.ts";
import { diagnoseOutboxes } from "#postgres/outbox/diagnose.ts";
import { type Config, ConfigError, loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { UNSAFE_NODE } from "#runtime/versions/unsafe-node.ts";

import { describeLoss } from "../../server/outbox/losses.ts";
import { RESTORE_CHECKS } from "./restores.ts";
import { checkApiKeys } from "./api-keys.ts";
import { reportChosenDatabase } from "./chosen-database.ts";
import { checkDisk } from "./disk.ts";
import { checkIssuerClock } from "./issuer-clock.ts";
import { checkLiveWorkers } from "./live-workers.ts";
import { isHealthy } from "./report.ts";
import { checkCertificate, checkSettings } from "./settings.ts";
import { checkLogChoice, checkStore, DATABASE_CHECKS } from "#event-store/diagnose.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { listLosses } from "#postgres/restores/losses.ts";
import { checkStoring } from "./storing.ts";
import { checkTokens } from "./tokens.ts";
import { checkWebhooks } from "./webhooks.ts";

const TURNS_MS = 5_000;

/** Runs every check whose settings are valid, and returns the findings in a fixed order. Changes nothing. */
export async function diagnose(sampleToken: string | undefined): Promise<readonly Finding[]> {
  // Before any connection is opened, so that loading does not use up its timeout. The log's check reports a failure.
  await run("Event log", ["kafka"], (config) => loadEventLogLibraries(config).then(() => []));
  const chosen = await run("Database", ["database"], reportChosenDatabase);
  if (!isHealthy(chosen)) return [...checkSettings(), checkNode(), ...chosen];
  const postgres = run(
    "PostgreSQL",
    ["database", "kafka", "search", "tail", "admin", "delivery", "outbox"],
    (config) => diagnosePostgres(config, { ...RESTORE_CHECKS, ...DATABASE_CHECKS }),
  );
  const inTurn = takeTurnsAfter(postgres);
  const findings = await Promise.all([
    run("Settings", [], checkSettings),
    Promise.resolve([checkNode()]),
    run("TLS certificate", ["http"], checkCertificate),
    Promise.resolve(chosen),
    postgres,
    inTurn(() => run("Event log", ["database", "kafka", "opensearch"], checkLogChoice)),
    inTurn(() => run("Event store", ["database", "opensearch"], checkStore)),
    inTurn(() => run("Webhooks", ["database", "webhooks"], checkWebhooks)),
    inTurn(() => run("Outboxes", ["database", "outbox"], diagnoseOutboxes)),
    inTurn(() => run("Lost events", ["database", "outbox"], checkLostEvents)),
    inTurn(() => run("Event log", [], async () => diagnoseEventLog(await findUsedLog()))),
    inTurn(() =>
      run("API keys", ["database", "tenants", "admin"], (config) => checkApiKeys(config, sampleToken)),
    ),
    inTurn(() => run("Storing", ["database", "kafka", "topics", "workers"], checkStoring)),
    inTurn(() => run("Live workers", ["database", "workers"], checkLiveWorkers)),
    inTurn(() => run("Audit log", ["database", "maintenance"], checkAuditLog)),
    inTurn(() => run("Disk", ["database", "maintenance"], checkDisk)),
    run("Issuer clock", ["jwt"], checkIssuerClock),
    run("Tokens", ["jwt", "http", "admin"], (config) => checkTokens(config, sampleToken)),
  ]);
  return findings.flat();
}

function checkNode(): Finding {
  const check = "Node.js version";
  if (UNSAFE_NODE) return { check, status: "note", ...UNSAFE_NODE };
  const message = `This command runs on Node.js ${process.versions.node}, which has the security fixes that Weir knows of. If a running server's Node.js lacks them, \`${weirCommand("status")}\` warns you.`;
  return { check, status: "ok", message };
}

/**
 * Runs checks one at a time, so that the doctor does not itself use up the last connection slots. If PostgreSQL could not
 * be reached, it starts all that are left after a while, so that their timeouts do not add up.
 */
function takeTurnsAfter(postgres: Promise<readonly Finding[]>): <T>(check: () => Promise<T>) => Promise<T> {
  const late = sleep(TURNS_MS, undefined, { ref: false });
  // The first finding is about the connection.
  const isReachable = postgres.then((findings) => isHealthy(findings.slice(0, 1)));
  let last: Promise<unknown> = postgres;
  return (check) => {
    const previous = last;
    const result = isReachable
      .then((waits) => (waits ? previous : Promise.race([previous, late])))
      .then(check);
    last = result;
    return result;
  };
}

/** Runs a check with these groups of settings. It is skipped if they are invalid, which `checkSettings` reports. */
async function run<G extends keyof Config>(
  check: string,
  groups: readonly G[],
  work: (config: Pick<Config, NoInfer<G>>) => Promise<readonly Finding[]> | readonly Finding[],
): Promise<readonly Finding[]> {
  try {
    return await work(loadConfig(groups));
  } catch (error) {
    if (error instanceof ConfigError) return [];
    const message = `The check failed: ${error instanceof Error ? error.message : String(error)}.`;
    return [{ check, status: "problem", message, remedy: "Fix the cause and check again." }];
  }
}

/** Notes an audit log that has entries and no retention. */
async function checkAuditLog({
  database,
  maintenance,
}: Pick<Config, "database" | "maintenance">): Promise<Finding[]> {
  if (maintenance.auditLogRetention !== undefined) return [];
  await using db = openDoctorPool(database);
  const text =
    "select pg_size_pretty(pg_total_relation_size('admin.audit_entry')) as size from admin.audit_entry limit 1";
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const { rows } = await db.pool.query<{ size: string }>(text).catch(() => ({ rows: [] }));
  return rows.map(({ size }) => ({
    check: "Audit log",
    status: "note",
    message: `It takes ${size}, and its entries are kept forever.`,
    remedy: "To limit it, set WEIR_RETENTION_AUDIT_LOG for the workers, such as to 13mo.",
  }));
}

/** Reports the outboxes whose events a server has found to be lost. */
async function checkLostEvents({
  database,
  outbox,
}: Pick<Config, "database" | "outbox">): Promise<Finding[]> {
  if (outbox.outboxes.length === 0) return [];
  await using db = openDoctorPool(database);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const losses = await listLosses(db).catch(() => undefined);
  return outbox.outboxes.flatMap(({ id }) => {
    const since = losses?.get(id);
    if (since === undefined) return [];
    return { check: "Lost events", status: "problem", ...describeLoss(id, since) };
  });
}

/**
 * What the database knows about the events topic. Undefined if no worker has read it, or if that cannot be told: the
 * other checks report invalid settings, and a database that is unavailable or not migrated.
 */
async function findUsedLog(): Promise<UsedLog | undefined> {
  try {
    const config = loadConfig(["database", "kafka", "topics", "workers"]);
    const { database, workers } = config;
    const [events] = topicsOf(config);
    await using db = openDoctorPool(database);
    const all = await listCheckpoints(db, workers.persistGroup).catch(() => []);
    const own = all.filter(({ topic }) => topic === events.name);
    if (own.length === 0) return undefined;
    return {
      isReplacedBy: (partition, topicId) =>
        own.some((each) => each.partition === partition && isDifferentLog(each.logId, topicId)),
    };
  } catch (error) {
    if (error instanceof ConfigError) return undefined;
    throw error;
  }
}

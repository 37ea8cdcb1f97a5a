import { setTimeout as sleep } from "node:timers/promises";

import { type Age } from "#core/store/age.ts";
import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { RequestRefusedError, TopicMismatchError, TopicsMissingError } from "#event-log/errors.ts";
import { type EventLog } from "#event-log/log.ts";
import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { describeConflict } from "#event-store/log-choice.ts";
import { migrate, prepareStore, recordLog } from "#event-store/setup.ts";
import { DISK_REMEDY } from "#postgres/db/health/disk.ts";
import { classify, FULL_DISK, isDiskFull, isOutOfSlots, isStopped } from "#postgres/db/errors.ts";
import { isUnverified } from "#postgres-client/client.ts";
import { TlsError, VERIFY_REMEDY } from "#postgres-client/tls.ts";
import { accessRemedy, connectionRemedy, isLoginTimeout, STOPPED_REMEDY } from "#postgres/remedies.ts";
import { COPY_OR_REFRESHED, isCopy, mayHaveBeenRefreshed } from "#postgres/restores/copies.ts";
import { type MigrationOptions, openMigrationPool } from "#postgres/schema/migrate.ts";
import { chosenDatabaseVariable, type Config } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";
import { type EventLogKind, eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** Options for {@link prepare}. */
export interface PrepareOptions {
  readonly databaseUrl: string;
  readonly connectTimeoutMs?: number;
  /** How long events are kept. Default: forever. */
  readonly retention?: Age | undefined;
  /** The cluster that keeps the events. Default: PostgreSQL keeps them. */
  readonly opensearch?: OpenSearchConfig | undefined;
  /** Makes the cluster's indices this installation's, even if they have another's mark. */
  readonly takeOver?: boolean;
  /** Creates the indices that the cluster has lost again, empty. */
  readonly acceptLoss?: boolean;
  /** Accepts a newer schema whose minimum version allows this code, as after a rollback. */
  readonly allowsNewer?: boolean;
  readonly eventLog: EventLog;
  /** What `eventLog` is. Default: Kafka. */
  readonly logKind?: EventLogKind;
  /** How long to wait for a service that is still starting, in milliseconds. */
  readonly waitMs: number;
  readonly log: Logger;
}

const RETRY_MS = 1_000;
/** How long start-up waits for each service. */
export const WAIT_MS = 60_000;

type PrepareGroup = "opensearch" | "maintenance" | (typeof LOG_SETTINGS)[number];

/** The groups of settings that {@link prepareInstallation} reads. */
export const PREPARE_SETTINGS: readonly PrepareGroup[] = ["opensearch", ...LOG_SETTINGS, "maintenance"];

/** Runs {@link prepare} on the services that the settings name, and waits up to a minute for each. */
export async function prepareInstallation(
  config: Pick<Config, PrepareGroup>,
  log: Logger,
  options: Pick<PrepareOptions, "takeOver" | "acceptLoss" | "allowsNewer"> = {},
): Promise<readonly string[]> {
  await using eventLog = await openEventLog(config, log);
  return await prepare({
    ...options,
    databaseUrl: config.database.url,
    connectTimeoutMs: config.database.connectTimeoutMs,
    retention: config.maintenance.retention.age,
    opensearch: config.opensearch.cluster,
    eventLog,
    logKind: eventLogKind(config),
    waitMs: WAIT_MS,
    log,
  });
}

/**
 * Migrates the database, records the event log, prepares the event store and creates missing topics. The database and
 * then the log are each waited for. Safe to run again, and from several processes at once.
 *
 * Returns one error message for each service that failed.
 */
export async function prepare(options: PrepareOptions): Promise<readonly string[]> {
  const { logKind = "kafka", opensearch } = options;
  const conflict = describeConflict(logKind, opensearch);
  if (conflict !== undefined) return [conflict];
  const failure = await prepareDatabase(options, logKind);
  if (failure !== undefined && logKind === "postgres") return [failure];
  return [failure, await prepareTopics(options, failure === undefined)].filter(
    (error) => error !== undefined,
  );
}

async function prepareDatabase(
  {
    databaseUrl,
    connectTimeoutMs,
    retention,
    opensearch,
    takeOver,
    acceptLoss,
    allowsNewer,
    waitMs,
    log,
  }: PrepareOptions,
  logKind: EventLogKind,
): Promise<string | undefined> {
  const database = { url: databaseUrl, connectTimeoutMs, logger: log };
  const error = await withRetries(
    "PostgreSQL",
    {
      waitMs,
      log,
      isTransient: (cause) => classify(cause) === "unavailable",
    },
    async () => {
      const applied = await migrate({ ...database, retention, allowsNewer });
      log.info("Database is up to date", { applied: applied.length });
      if (isUnverified(databaseUrl)) log.warn(`PostgreSQL's certificate is not verified. ${VERIFY_REMEDY}`);
      await recordLog(database, logKind);
      await warnIfRefreshed(database);
    },
  );
  return (
    error ??
    withRetries(
      opensearch === undefined ? "PostgreSQL" : "OpenSearch",
      { waitMs, log, isTransient: isOutage },
      () => prepareStore(database, opensearch, { retention, takeOver, acceptLoss }),
    )
  );
}

/** Running processes do not notice that their database counts as a copy, so the upgrade's restart would be the first sign. */
async function warnIfRefreshed(database: MigrationOptions): Promise<void> {
  await using db = openMigrationPool(database);
  if (await mayHaveBeenRefreshed(db.pool))
    database.logger.warn(`${COPY_OR_REFRESHED.message} ${COPY_OR_REFRESHED.remedy}`);
}

/**
 * A server takes the events topic as proof that Kafka is the log, so it is not created before the database has agreed.
 * The topics that a copy finds in Kafka may be the original's, so it leaves them as they are.
 */
function prepareTopics(
  { databaseUrl, connectTimeoutMs, eventLog, logKind, waitMs, log }: PrepareOptions,
  isChosen: boolean,
): Promise<string | undefined> {
  return withRetries(
    eventLog.name,
    {
      waitMs,
      log,
      isTransient: (error) => !(error instanceof TopicMismatchError || error instanceof RequestRefusedError),
    },
    async () => {
      const { admin } = eventLog;
      const topic = eventLog.topics[0].name;
      if (!isChosen) {
        if (await admin.hasTopic(topic)) await eventLog.ensureTopics(log, { isVerbose: true });
        return;
      }
      await using db = openMigrationPool({ url: databaseUrl, connectTimeoutMs, logger: log });
      if (logKind !== "postgres" && (await isCopy(db.pool)) && (await admin.hasTopic(topic)))
        return log.info("This database is a copy, so the topics were left as they are");
      await eventLog.ensureTopics(log, { isVerbose: true });
    },
  );
}

function isOutage(error: unknown): boolean {
  return (
    error instanceof StoreUnavailableError ||
    error instanceof StoreTimeoutError ||
    classify(error) === "unavailable"
  );
}

function describeTimeout(service: string, waitMs: number, error: Error): string {
  if (isDiskFull(error)) return `PostgreSQL ${FULL_DISK}: ${error.message}. ${DISK_REMEDY}`;
  const message = `${service} did not become available within ${waitMs / 1000} s: ${error.message}`;
  if (isLoginTimeout(error))
    return `${message}. ${connectionRemedy(error, chosenDatabaseVariable() ?? "WEIR_DATABASE_URL")}`;
  return isStopped(error) ? `${message}. ${STOPPED_REMEDY}` : message;
}

interface RetryOptions {
  readonly waitMs: number;
  readonly log: Logger;
  /** Whether retrying can help. */
  readonly isTransient: (error: unknown) => boolean;
}

/** Retries the work while its service is unavailable. Returns an error message if it did not succeed. */
async function withRetries(
  service: string,
  { waitMs, log, isTransient }: RetryOptions,
  work: () => Promise<unknown>,
): Promise<string | undefined> {
  const deadline = performance.now() + waitMs;
  let awaited: string | undefined;
  for (;;) {
    try {
      await work();
      return undefined;
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      if (error instanceof TlsError) return `Cannot connect to PostgreSQL: ${message}`;
      if (!isTransient(error)) {
        const remedy = accessRemedy(error, chosenDatabaseVariable() ?? "WEIR_DATABASE_URL");
        return remedy === undefined ? message : `${message}. ${remedy}`;
      }
      const lacksTopics = error instanceof TopicsMissingError;
      if (performance.now() >= deadline)
        return lacksTopics ? message : describeTimeout(service, waitMs, error as Error);
      const resource = isOutOfSlots(error) ? "a free connection slot" : isDiskFull(error) && "disk space";
      const lacking = resource ? `${resource} in ${service}` : service;
      const subject = lacksTopics ? "the topics to be created" : lacking;
      if (subject !== awaited) log.info(`Waiting for ${subject}`, { reason: message });
      awaited = subject;
      await sleep(RETRY_MS);
    }
  }
}

import { setTimeout as sleep } from "node:timers/promises";

import { type Age } from "#core/store/age.ts";
import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { RequestRefusedError, TopicMismatchError, TopicsMissingError } from "#event-log/errors.ts";
import { type EventLog } from "#event-log/log.ts";
import { migrate, prepareStore } from "#event-store/setup.ts";
import { certificateRemedy, classify } from "#postgres/db/errors.ts";
import { type Logger } from "#runtime/log.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** Options for {@link prepare}. */
export interface PrepareOptions {
  readonly databaseUrl: string;
  /** How long events are kept. Default: forever. */
  readonly retention?: Age | undefined;
  /** The cluster that keeps the events. Default: PostgreSQL keeps them. */
  readonly opensearch?: OpenSearchConfig | undefined;
  /** Makes the cluster's indices this installation's, even if they have another's mark. */
  readonly takeOver?: boolean;
  /** Creates the indices that the cluster has lost again, empty. */
  readonly acceptLoss?: boolean;
  readonly eventLog: EventLog;
  /** How long to wait for a service that is still starting, in milliseconds. */
  readonly waitMs: number;
  readonly log: Logger;
}

const RETRY_MS = 500;

/**
 * Migrates the database, prepares the event store and creates missing topics. The database and the log are
 * handled concurrently, and each is waited for. Safe to run again, and from several processes at once.
 *
 * Returns one error message for each service that failed.
 */
export async function prepare({
  databaseUrl,
  retention,
  opensearch,
  takeOver,
  acceptLoss,
  eventLog,
  waitMs,
  log,
}: PrepareOptions): Promise<readonly string[]> {
  const errors = await Promise.all([
    withRetries(
      "PostgreSQL",
      {
        waitMs,
        log,
        isTransient: (error) => classify(error) === "unavailable",
        remedy: (error) => certificateRemedy(error, "WEIR_DATABASE_URL"),
      },
      async () => {
        const applied = await migrate({ url: databaseUrl, logger: log, retention });
        log.info("Database is up to date", { applied: applied.length });
      },
    ).then(
      (error) =>
        error ??
        withRetries(
          opensearch === undefined ? "PostgreSQL" : "OpenSearch",
          { waitMs, log, isTransient: isOutage },
          () => prepareStore(databaseUrl, opensearch, log, { retention, takeOver, acceptLoss }),
        ),
    ),
    withRetries(
      eventLog.name,
      {
        waitMs,
        log,
        isTransient: (error) =>
          !(error instanceof TopicMismatchError || error instanceof RequestRefusedError),
      },
      () => eventLog.ensureTopics(log, { isVerbose: true }),
    ),
  ]);
  return errors.filter((error) => error !== undefined);
}

function isOutage(error: unknown): boolean {
  return (
    error instanceof StoreUnavailableError ||
    error instanceof StoreTimeoutError ||
    classify(error) === "unavailable"
  );
}

interface RetryOptions {
  readonly waitMs: number;
  readonly log: Logger;
  /** Whether retrying can help. */
  readonly isTransient: (error: unknown) => boolean;
  /** What to do about a permanent error whose message does not say. */
  readonly remedy?: (error: unknown) => string | undefined;
}

/** Retries the work while its service is unavailable. Returns an error message if it did not succeed. */
async function withRetries(
  service: string,
  { waitMs, log, isTransient, remedy }: RetryOptions,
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
      if (!isTransient(error)) {
        const advice = remedy?.(error);
        return advice === undefined ? message : `Cannot connect to ${service}: ${message}. ${advice}`;
      }
      const lacksTopics = error instanceof TopicsMissingError;
      if (performance.now() >= deadline)
        return lacksTopics
          ? message
          : `${service} did not become available within ${waitMs / 1000} s: ${message}`;
      const subject = lacksTopics ? "the topics to be created" : service;
      if (subject !== awaited) log.info(`Waiting for ${subject}`, { reason: message });
      awaited = subject;
      await sleep(RETRY_MS);
    }
  }
}

import { classify, isUndefinedObject } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { rejectCopy } from "#postgres/restores/copies.ts";
import { describeTooOld, TOO_OLD_REMEDY } from "#postgres/schema/minimum-version.ts";
import { type Config } from "#runtime/config.ts";
import { repeat, UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";
import { OperatorError, type Service } from "#runtime/service.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { describeMismatch, readStoreChoice } from "./installation.ts";
import { describeConflict, describeLogMismatch, readLogChoice, useKafka } from "./log-choice.ts";
import { readMove } from "./opensearch/catalog/move.ts";
import { openCluster } from "./opensearch/cluster.ts";
import { assertOwn, readClusterIndices } from "./opensearch/marks.ts";

const CHECK_INTERVAL_MS = 5_000;
/** Short, because until then a server on Kafka may wait to create its topics, or accept events into the wrong ones. */
const FIRST_CHECK_RETRY_MS = 1_000;
const CLUSTER_TIMEOUT_MS = 2_000;

const STRANDED =
  "This process ran before it could tell. Any events that it accepted are in Kafka, and are not stored unless that becomes the log.";

/** Options for {@link createChoiceWatch}. */
export interface ChoiceWatchOptions {
  /** Lets the process start before it has read the database. A server must, because ingest into Kafka needs no database. */
  readonly startsUnchecked?: boolean;
  /** Lets a running process outlive the switch of a move, while the database fails its reads. It is called once. */
  readonly onMoved?: (mismatch: string) => void;
  /** Called when the database has turned out to be no copy, and again until it succeeds. */
  readonly onOriginal?: () => Promise<void>;
}

/** Compares a process's event log and store with the installation's. */
export interface ChoiceWatch extends Service {
  /** True while the process has brokers, and the database has not yet shown that the log is not in PostgreSQL. */
  readonly isLogInDoubt: boolean;
}

/**
 * Ends the process if its event log or event store is not the installation's or it is below the minimum version, at the
 * start or later, or if it starts on a copy of the database or on indices with another installation's mark. It does not wait for
 * an unavailable cluster.
 */
export function createChoiceWatch(
  db: Database,
  config: Pick<Config, "kafka" | "opensearch">,
  { startsUnchecked = false, onMoved, onOriginal }: ChoiceWatchOptions = {},
): ChoiceWatch {
  const ready = Promise.withResolvers<void>();
  const [log, configured] = [eventLogKind(config), config.opensearch.cluster];
  let [hasStarted, hasReadLog, hasMatched, hasMoved] = [false, false, false, false];
  let isLogInDoubt = log === "kafka";
  let isOriginal = false;
  async function checkOriginal(): Promise<void> {
    if (isOriginal) return;
    await rejectCopy(db.probes);
    // A database that takes no writes must not delay the start.
    isOriginal = await (onOriginal?.() ?? Promise.resolve()).then(
      () => true,
      () => false,
    );
  }
  async function findLogMismatch(): Promise<string | undefined> {
    let installed = await readLogChoice(db.probes).catch((error: unknown) => {
      // A database without the table has no log either.
      if (isUndefinedObject(error)) isLogInDoubt = false;
      throw error;
    });
    hasReadLog = true;
    if (log === "kafka" && installed?.isUsed !== true)
      installed = await useKafka(db.probes).catch(() => installed);
    const mismatch = describeLogMismatch(installed, log);
    isLogInDoubt &&= mismatch !== undefined;
    return mismatch !== undefined && hasStarted && log === "kafka" ? `${mismatch} ${STRANDED}` : mismatch;
  }
  async function findStoreMismatch(): Promise<string | undefined> {
    // OpenSearch needs Kafka, so the store cannot change unless the log does.
    if (hasMatched && log === "postgres") return undefined;
    const mismatch = describeMismatch(await readStoreChoice(db.probes), configured);
    hasMatched ||= mismatch === undefined;
    if (mismatch === undefined || onMoved === undefined || !hasMatched) return mismatch;
    if ((await readMove(db.probes))?.isSwitched !== true) return mismatch;
    if (!hasMoved) onMoved(mismatch);
    hasMoved = true;
    return undefined;
  }
  return {
    name: "event log and store",
    ready: ready.promise,
    get isLogInDoubt() {
      return isLogInDoubt;
    },
    async run(signal) {
      let unchecked = configured;
      // Once the log has left PostgreSQL, the process can neither append nor read, so nothing is lost by noticing that late.
      const backOff = log === "postgres" ? { activity: db.listener, maxMs: UPKEEP_BACK_OFF_MS } : undefined;
      const loop = { name: "Checking the installation", intervalMs: CHECK_INTERVAL_MS, signal, backOff };
      await repeat(loop, async () => {
        let isUnavailable = false;
        const noteFailure = (error: unknown): undefined => {
          if (error instanceof OperatorError) throw error;
          isUnavailable = classify(error) === "unavailable";
        };
        const mismatch =
          describeConflict(log, configured) ??
          (await findLogMismatch().catch(noteFailure)) ??
          (await findStoreMismatch().catch(() => undefined));
        const tooOld = isUnavailable ? undefined : await describeTooOld(db.probes).catch(noteFailure);
        if (tooOld !== undefined) throw new OperatorError(`${tooOld} ${TOO_OLD_REMEDY}`);
        if (mismatch !== undefined) throw new OperatorError(mismatch);
        if (!isUnavailable) await checkOriginal().catch(noteFailure);
        if (unchecked !== undefined && (await checkMarks(db, unchecked))) unchecked = undefined;
        // Waiting would hide any other failure, such as a missing right, which the roles report.
        hasStarted ||= startsUnchecked || !isUnavailable;
        if (hasStarted) ready.resolve();
        return hasReadLog ? undefined : { waitMs: FIRST_CHECK_RETRY_MS };
      });
    },
  };
}

/**
 * Returns false if the marks cannot be read at the moment.
 *
 * @throws OperatorError if one is another installation's.
 */
async function checkMarks(db: Database, config: OpenSearchConfig): Promise<boolean> {
  await using cluster = await openCluster(config);
  const found = await readClusterIndices(cluster, db.probes, CLUSTER_TIMEOUT_MS).catch(() => undefined);
  // An unknown index is neither read nor deleted, so it is no reason to exit.
  assertOwn(found?.filter(({ owner }) => owner === "foreign") ?? []);
  return found !== undefined;
}

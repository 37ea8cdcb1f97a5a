import { type Admin } from "#event-log/log.ts";
import { type IndexLoss, listIndexLosses } from "#event-store/index.ts";
import { listLossPeriods, type LossPeriod } from "#postgres/accounting/loss-periods.ts";
import { countSkippedRecords } from "#postgres/accounting/unacknowledged-skips.ts";
import { type Checkpoint, listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { countDeletedUnread, type LogOffsets } from "#postgres/consumers/log-partitions.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listLosses } from "#postgres/restores/losses.ts";
import { hasUnacknowledgedRestore } from "#postgres/restores/unacknowledged.ts";

import { abortable } from "../http/deadlines.ts";

// Decides whether accepted events may be missing. The status describes each kind of loss, and a sum is incomplete while there
// is any, so the two always agree.

/** Every reason why accepted events may be missing, unless an operator has dealt with it. */
export interface Losses {
  /** The periods whose events may have left the log before they were stored. */
  readonly periods: readonly LossPeriod[];
  /** How many records the log has deleted unread. They get a period only when the group moves past them. */
  readonly deletedRecords: bigint;
  /** How many records the group has skipped, at most. */
  readonly skippedRecords: bigint;
  /** The OpenSearch indices that have lost stored events. */
  readonly indices: readonly IndexLoss[];
  /** Whether a restore has taken the log back. */
  readonly hasRestore: boolean;
  /** For each outbox whose published events are lost, the time since which it must resend. */
  readonly outboxes: ReadonlyMap<string, bigint>;
}

/** Where losses are recorded. */
export interface LossRecords {
  readonly database: Database;
  /** The events topic. */
  readonly topic: string;
}

/** What it takes to look at the log too. */
export interface LossSources extends LossRecords {
  readonly admin: Pick<Admin, "hasTopic" | "logRanges">;
  /** The consumer group that stores events. */
  readonly group: string;
}

/** Whether the log is still the one that the group has read, and its partitions if it could be read. */
export interface LogState {
  readonly identity: "same" | "replaced" | "deleted";
  readonly ranges: ReadonlyMap<number, Pick<LogOffsets, "start" | "topicId">> | undefined;
}

const LOG_TIMEOUT_MS = 1_000;
const UNREAD_LOG: LogState = { identity: "same", ranges: undefined };

/**
 * Finds the losses. It reads only PostgreSQL, so it works while the log or OpenSearch is unavailable.
 *
 * @param log Without it, the losses that have stopped storing are left out, because no worker has recorded them yet.
 */
export async function findLosses(
  { database, topic }: LossRecords,
  signal: AbortSignal,
  log: LogState = UNREAD_LOG,
): Promise<Losses> {
  const isLogGone = log.identity !== "same";
  const periods = await listLossPeriods(database, { topic, isLogGone }, signal);
  return {
    periods: periods.filter(({ acknowledgedAt }) => acknowledgedAt === undefined),
    deletedRecords: isLogGone ? 0n : await countDeletedUnread(database, topic, log.ranges, signal),
    skippedRecords: await countSkippedRecords(database, signal),
    indices: await listIndexLosses(database.pool),
    hasRestore: await hasUnacknowledgedRestore(database),
    outboxes: await listLosses(database),
  };
}

/**
 * Whether there is any loss. The answer is the same for every caller and every filter, because the types, tenants and times
 * of the missing events are unknown.
 *
 * @param outboxIds those in WEIR_OUTBOXES. The loss of any other outbox is not reported, and nobody could resend it.
 */
export function hasLosses(losses: Losses, outboxIds: readonly string[]): boolean {
  return (
    losses.periods.length > 0 ||
    losses.deletedRecords > 0n ||
    losses.skippedRecords > 0n ||
    losses.indices.length > 0 ||
    losses.hasRestore ||
    outboxIds.some((id) => losses.outboxes.has(id))
  );
}

/** Reads the state of the log, for a caller that has no snapshot of the group. */
export async function readLogState(sources: LossSources): Promise<LogState> {
  const checkpoints = await listCheckpoints(sources.database, sources.group);
  const ranges = abortable(sources.admin.logRanges(sources.topic), AbortSignal.timeout(LOG_TIMEOUT_MS));
  return judgeLog(sources, checkpoints, await ranges.catch(() => undefined));
}

/** Compares the log with the group's checkpoints. A log that cannot be read counts as the same, and /readyz reports it. */
export async function judgeLog(
  { admin, topic }: LossSources,
  checkpoints: readonly Checkpoint[],
  ranges: LogState["ranges"],
): Promise<LogState> {
  const own = checkpoints.filter((each) => each.topic === topic);
  if (ranges !== undefined) {
    const isReplaced = own.some(({ partition, logId }) =>
      isDifferentLog(logId, ranges.get(partition)?.topicId),
    );
    return { identity: isReplaced ? "replaced" : "same", ranges };
  }
  if (own.length === 0) return UNREAD_LOG;
  const exists = abortable(admin.hasTopic(topic), AbortSignal.timeout(LOG_TIMEOUT_MS));
  return (await exists.catch(() => true)) ? UNREAD_LOG : { identity: "deleted", ranges };
}

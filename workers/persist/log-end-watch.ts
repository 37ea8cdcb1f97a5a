import { publicTextOf } from "#core/public-text.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin, type ConfirmedEnd } from "#event-log/log.ts";
import {
  acceptLeader,
  listSeenPartitions,
  type LogOffsets,
  noteLogRanges,
  recordTruncation,
  type SeenPartition,
} from "#postgres/consumers/log-partitions.ts";
import { isDifferentLog, rejectLog } from "#postgres/consumers/claims.ts";
import { type Checkpoint, listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { isOverwritten } from "./last-record.ts";

/** Options for {@link createLogEndWatch}. */
export interface LogEndWatchOptions {
  readonly db: Database;
  readonly admin: Pick<Admin, "logRanges" | "confirmEnd" | "readFrom">;
  readonly group: string;
  readonly topic: string;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

/** Looks for losses at the ends of a topic's partitions. */
export interface LogEndWatch {
  /** Looks at every partition once. Any number of workers may do so at the same time. */
  readonly look: () => Promise<void>;
  /** Looks at this interval, in milliseconds, until the signal is aborted. */
  run(intervalMs: number, signal: AbortSignal): Promise<void>;
  /** Says which partitions it has been unable to check for a minute, and why. Empty if there are none. */
  readonly faults: readonly string[];
}

/** Brokers disagree for a few seconds in every election. */
const UNCONFIRMED_MS = 60_000;

/** Whether a partition seems shorter than it was, or has a leader that may lack records of the previous one. */
export function mayBeTruncated(seen: SeenPartition, range: Omit<LogOffsets, "start" | "topicId">): boolean {
  return range.end < seen.end || range.end < seen.unreadFrom || hasNewLeader(seen, range);
}

/**
 * Remembers how far each partition of a Kafka topic has grown, and under which leader. If a partition may be truncated, asks
 * its confirmed leader, and reports the records that are gone. It also runs while the group is paused.
 */
export function createLogEndWatch(options: LogEndWatchOptions): LogEndWatch {
  const { db, admin, group, topic, telemetry, log } = options;
  /** The partitions whose check keeps failing: since when, by `performance.now()`, and the latest reason. */
  const unconfirmed = new Map<number, { readonly since: number; readonly reason: string }>();

  async function check(partition: number, seen: SeenPartition, checkpoint?: Checkpoint): Promise<void> {
    const confirmed = await admin.confirmEnd({ topic, partition }, seen.leader?.epoch);
    const report = { topic, partition, seen, ...confirmed };
    const gone = findTruncated(seen, confirmed);
    if (gone === undefined) {
      if (hasNewLeader(seen, confirmed)) await acceptLeader(db, report);
      return;
    }
    let from = seen.unreadFrom > gone.from ? seen.unreadFrom : gone.from;
    if (checkpoint?.highWater !== undefined && checkpoint.highWater > gone.from) {
      // The group has read either records that are gone, or only the new ones that have taken their offsets.
      const hasReadGone = checkpoint.highWater > confirmed.end || (await isOverwritten(admin, checkpoint));
      // A paused group would otherwise resume without noticing, and a reset would treat the log as the one that was read.
      if (hasReadGone) await rejectLog(db, checkpoint);
      else from = gone.from;
    }
    const records = await recordTruncation(db, report, gone.from, { from, to: gone.to });
    if (records === 0n) return;
    log.error("The log went backwards, and records that were not stored are lost", {
      topic,
      partition,
      records,
      logEnd: gone.from,
      highestEnd: gone.to,
    });
    telemetry.count("weir.persist.gaps", { topic }, Number(records));
  }

  /** What was seen is kept, so the next look checks the partition again. */
  function noteUnconfirmed(partition: number, error: unknown): void {
    if (!(error instanceof EventLogError)) throw error;
    const since = unconfirmed.get(partition)?.since;
    if (since === undefined)
      log.info("The end of a partition is not confirmed yet", { topic, partition, error });
    unconfirmed.set(partition, { since: since ?? performance.now(), reason: publicTextOf(error) });
  }

  async function look(): Promise<void> {
    // Read before the log, so that records that arrive in between cannot make its end look low.
    const known = await listSeenPartitions(db, topic);
    const ranges = await admin.logRanges(topic).catch((error: unknown) => {
      // The readiness probe reports an unavailable log.
      if (error instanceof EventLogError) return undefined;
      throw error;
    });
    if (ranges === undefined) return;
    await noteLogRanges(db, topic, ranges);
    const doubtful = new Map(
      [...known].filter(([partition, seen]) => {
        const range = ranges.get(partition);
        return (
          range !== undefined && !isDifferentLog(seen.logId, range.topicId) && mayBeTruncated(seen, range)
        );
      }),
    );
    for (const partition of unconfirmed.keys()) if (!doubtful.has(partition)) unconfirmed.delete(partition);
    if (doubtful.size === 0) return;
    const checkpoints = await listCheckpoints(db, group);
    await Promise.all(
      Array.from(doubtful, ([partition, seen]) => {
        const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
        return check(partition, seen, checkpoint).then(
          () => void unconfirmed.delete(partition),
          (error: unknown) => noteUnconfirmed(partition, error),
        );
      }),
    );
  }

  return {
    look,
    run: (intervalMs, signal) =>
      createPeriodicTask("Watching the end of the event log", intervalMs, log, look).run(signal),
    get faults() {
      const lasting = [...unconfirmed].filter(([, { since }]) => performance.now() - since >= UNCONFIRMED_MS);
      if (lasting.length === 0) return [];
      const partitions = `${lasting.length} ${lasting.length === 1 ? "partition" : "partitions"} of ${topic}`;
      return [
        `For over a minute, Weir could not check whether Kafka has lost records in ${partitions}. ` +
          `Make sure that each broker can reach the controller, and that Weir can reach each broker. ${lasting[0]![1].reason}`,
      ];
    },
  };
}

function hasNewLeader({ leader }: SeenPartition, { leaderEpoch }: Pick<LogOffsets, "leaderEpoch">): boolean {
  return leader !== undefined && leaderEpoch !== undefined && leaderEpoch !== leader.epoch;
}

/** The offsets whose records Weir has seen in the log, and which the log no longer has, even if other records are there now. */
function findTruncated(seen: SeenPartition, confirmed: ConfirmedEnd): OffsetRange | undefined {
  const { end } = confirmed;
  const isShort = end < seen.end;
  const keptTo = findKeptEnd(seen, confirmed);
  if (seen.leader !== undefined && keptTo !== undefined && keptTo < seen.leader.end)
    // Unless the log is still short, the highest end may be one that the new leader has reported.
    return { from: keptTo, to: isShort ? seen.end : seen.leader.end };
  return isShort ? { from: end, to: seen.end } : undefined;
}

/** The offset from which the log has none of the remembered leader's records. Undefined if the log cannot say. */
function findKeptEnd({ written }: SeenPartition, { epochEnd, keptEpoch }: ConfirmedEnd): bigint | undefined {
  if (written === undefined || epochEnd === undefined || keptEpoch === undefined) return epochEnd;
  // If an epoch that had records is missing, an older epoch's records may fill its offsets.
  return keptEpoch < written.epoch && written.from < epochEnd ? written.from : epochEnd;
}

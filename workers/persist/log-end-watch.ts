import { EventLogError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import { listSeenPartitions, noteLogRanges, recordLowerEnd } from "#postgres/consumers/log-partitions.ts";
import { isDifferentLog, rejectLog } from "#postgres/consumers/claims.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask, type PeriodicTask } from "#runtime/periodic.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

/** Options for {@link createLogEndWatch}. */
export interface LogEndWatchOptions {
  readonly db: Database;
  readonly admin: Pick<Admin, "logRanges">;
  readonly group: string;
  readonly topic: string;
  /** The time between two looks at the log, in milliseconds. */
  readonly intervalMs: number;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

/** A newly elected leader can briefly report too low an end, so a loss needs this many consecutive sightings. */
const SIGHTINGS = 3;

/**
 * Remembers how far each partition of a Kafka topic has grown, and reports a loss if its end stays below that, as after a
 * broker was restored from an earlier disk. It also runs while the group is paused.
 */
export function createLogEndWatch(options: LogEndWatchOptions): PeriodicTask {
  const { db, admin, group, topic, intervalMs, telemetry, log } = options;
  /** For each partition whose end is too low: how often in a row, and its state at the first of these sightings. */
  const low = new Map<
    number,
    { readonly sightings: number; readonly end: bigint; readonly unreadFrom: bigint }
  >();

  return createPeriodicTask("Watching the end of the event log", intervalMs, log, async () => {
    // Read before the log, so that records that arrive in between cannot make its end look low.
    const known = await listSeenPartitions(db, topic);
    const checkpoints = low.size === 0 ? [] : await listCheckpoints(db, group);
    const ranges = await admin.logRanges(topic).catch((error: unknown) => {
      // The readiness probe reports an unavailable log.
      if (error instanceof EventLogError) return undefined;
      throw error;
    });
    if (ranges === undefined) return;
    await noteLogRanges(db, topic, ranges);
    for (const [partition, { end, topicId }] of ranges) {
      const seen = known.get(partition);
      const before = low.get(partition);
      low.delete(partition);
      if (seen === undefined || isDifferentLog(seen.logId, topicId) || end >= seen.end) continue;
      const first = { end, unreadFrom: seen.unreadFrom, ...before, sightings: (before?.sightings ?? 0) + 1 };
      if (first.sightings < SIGHTINGS) {
        low.set(partition, first);
        continue;
      }
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      // A paused group would otherwise resume without noticing, and a reset would treat the log as the one that was read.
      if (checkpoint?.highWater !== undefined && checkpoint.highWater > end) await rejectLog(db, checkpoint);
      const records = await recordLowerEnd(db, { topic, partition }, { ...first, highestEnd: seen.end });
      if (records === 0n) continue;
      log.error("The log went backwards, and records that were not stored are lost", {
        topic,
        partition,
        records,
        logEnd: end,
        highestEnd: seen.end,
      });
      telemetry.count("weir.persist.gaps", { topic }, Number(records));
    }
  });
}

import { type Task } from "#core/store/maintenance.ts";
import { EventLogError } from "#event-log/errors.ts";
import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { type Admin } from "#event-log/log.ts";
import { deletedUnread, listSeenPartitions } from "#postgres/consumers/log-partitions.ts";
import { raiseWatermark } from "#postgres/accounting/loss-periods.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { rejectLog } from "#postgres/consumers/claims.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";

import { isOverwritten } from "../persist/last-record.ts";
import { mayBeTruncated } from "../persist/log-end-watch.ts";

/** The events topic, and the consumer group that stores it. */
export interface WatermarkOptions {
  readonly db: Database;
  readonly admin: Pick<Admin, "logRanges" | "readFrom">;
  readonly group: string;
  readonly topic: string;
}

/** A record reaches the log a moment after it was accepted, and clocks differ. */
const MARGIN_MS = 60_000;

/**
 * Records up to when every event has been stored. A loss period begins at that time, so it must not move past a loss that
 * is still to be recorded.
 */
export function watermarkTask({ db, admin, group, topic }: WatermarkOptions): Task {
  /** Finds nothing where compaction has removed a record, because that record may be older than the next one. */
  const readFrom: Admin["readFrom"] = async (...request) => {
    const fetched = await admin.readFrom(...request);
    return fetched?.compacted?.length ? undefined : fetched;
  };

  /** Undefined if a partition is not the log that the group has read, may have lost unread records, or cannot be read. */
  async function storedUntil(): Promise<number | undefined> {
    const now = Number((await databaseTime(db.pool)) / 1_000n);
    const checkpoints = await listCheckpoints(db, group);
    const known = await listSeenPartitions(db, topic);
    const times = await Promise.all(
      Array.from(await admin.logRanges(topic), async ([partition, range]) => {
        const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
        const from = resumeOffset(checkpoint, range, undefined);
        const seen = known.get(partition);
        if (from === undefined || deletedUnread(seen, range) || (seen && mayBeTruncated(seen, range)))
          return undefined;
        // Its worker notices only with the next record, which a quiet partition may never have.
        if (seen && checkpoint && (await isOverwritten(admin, checkpoint))) {
          await rejectLog(db, checkpoint);
          return undefined;
        }
        return firstTimestamp({ readFrom }, { topic, partition }, { from, end: range.end });
      }),
    );
    return times.every((time) => time !== undefined) ? Math.min(now, ...times) : undefined;
  }

  return {
    name: "raising the watermark",
    everyMs: 0,
    async run() {
      const time = await storedUntil().catch((error: unknown) => {
        // The readiness probe reports an unavailable log.
        if (error instanceof EventLogError) return undefined;
        throw error;
      });
      if (time !== undefined && time > MARGIN_MS)
        await raiseWatermark(db, topic, BigInt(time - MARGIN_MS) * 1_000n);
    },
  };
}

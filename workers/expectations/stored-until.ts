import { EventLogError } from "#event-log/errors.ts";
import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { type Admin } from "#event-log/log.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { type Database } from "#postgres/db/pool.ts";

/** The log of events, and the consumer group that stores them. */
export interface Storing {
  readonly db: Database;
  readonly admin: Pick<Admin, "logRanges" | "committedOffsets" | "readFrom">;
  readonly group: string;
  readonly topic: string;
}

/** An event gets its accept time before it is written to the log, so the log is in that order only to within this much. */
export const WRITE_MARGIN_MS = 5_000;

/**
 * Returns a time, in milliseconds since 1970, such that every event that was accepted before it is stored or dead-lettered. Returns
 * undefined if it cannot tell, as while the log is unavailable.
 */
export async function readStoredUntil({ db, admin, group, topic }: Storing): Promise<number | undefined> {
  const now = Date.now();
  try {
    const committed = await admin.committedOffsets(group, topic);
    // The checkpoints are read before the log's ends, because one that is past its end would look like that of another log.
    const checkpoints = await listCheckpoints(db, group);
    const oldest = await Promise.all(
      Array.from(await admin.logRanges(topic), async ([partition, range]) => {
        const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
        const from = resumeOffset(checkpoint, range, committed.get(partition));
        return from === undefined
          ? undefined
          : firstTimestamp(admin, { topic, partition }, { from, end: range.end });
      }),
    );
    return oldest.every((time) => time !== undefined)
      ? Math.min(now, ...oldest) - WRITE_MARGIN_MS
      : undefined;
  } catch (error) {
    if (error instanceof EventLogError) return undefined;
    throw error;
  }
}

import { type Task } from "#core/store/maintenance.ts";
import { EventLogError } from "#event-log/errors.ts";
import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { raiseWatermark } from "#postgres/accounting/loss-periods.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { databaseTime } from "#postgres/db/clock.ts";

import { type WorkerContext } from "../context.ts";

/** A record reaches the log a moment after it was accepted, and clocks differ. */
const MARGIN_MS = 60_000;

/** Records up to when every event has been stored. If the topic is then deleted, only later events can be lost. */
export function watermarkTask({ db, eventLog: { admin, topics }, config }: WorkerContext): Task {
  const topic = topics[0].name;

  /** Undefined if a partition is not the log that the group has read, or cannot be read. */
  async function storedUntil(): Promise<number | undefined> {
    const now = Number((await databaseTime(db.pool)) / 1_000n);
    const checkpoints = await listCheckpoints(db, config.workers.persistGroup);
    const times = await Promise.all(
      Array.from(await admin.logRanges(topic), async ([partition, range]) => {
        const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
        const from = resumeOffset(checkpoint, range, undefined);
        return from === undefined
          ? undefined
          : firstTimestamp(admin, { topic, partition }, { from, end: range.end });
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

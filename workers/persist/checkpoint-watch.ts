import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { REJECTED_LOG } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask, type PeriodicTask } from "#runtime/periodic.ts";

import { type Persist } from "./persist.ts";

/** Options for {@link createCheckpointWatch}. */
export interface CheckpointWatchOptions {
  readonly db: Database;
  readonly persist: Pick<Persist, "claims">;
  readonly group: string;
  /** Makes the consumer take a partition over again and continue from its checkpoint. */
  readonly reopen: (partition: number) => void;
  readonly log: Logger;
}

/** Also the longest delay between a reconnect and the next comparison. */
const CHECK_INTERVAL_MS = 5_000;

/**
 * Reopens partitions whose checkpoint is behind what this worker has stored, as after a restore or a failover to a
 * replica that was behind. The next batch would be fenced too, but a quiet partition may never have one. For the same
 * reason, it reopens partitions whose log another task has rejected.
 */
export function createCheckpointWatch(options: CheckpointWatchOptions): PeriodicTask {
  const { db, persist, group, reopen, log } = options;
  return createPeriodicTask("Checking the checkpoints", CHECK_INTERVAL_MS, log, async () => {
    // Taken before the query, so that a batch stored in between cannot look lost.
    const { claims } = persist;
    if (claims.length === 0) return;
    const checkpoints = await listCheckpoints(db, group);
    for (const claim of claims) {
      const { topic, partition, nextOffset: stored } = claim;
      if (stored === undefined || !persist.claims.includes(claim)) continue;
      const found = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      if (found?.logId === REJECTED_LOG) reopen(partition);
      const checkpoint = found?.nextOffset;
      if (checkpoint !== undefined && checkpoint >= stored) continue;
      log.warn("A checkpoint moved back, as after a database failover; storing the lost records again", {
        topic,
        partition,
        checkpoint,
        stored,
      });
      reopen(partition);
    }
  });
}

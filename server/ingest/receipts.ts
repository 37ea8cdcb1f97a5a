import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { type StoredLog } from "#core/store/log.ts";
import { outcomesOf, type PublishedRecord } from "#postgres/accounting/outcomes.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { createStageWatch, type StageWatch } from "./stage-watch.ts";
import { type Reached } from "../rpc/mappers.ts";

/** Options of {@link createStoredWatch}. */
export interface StoredWatchOptions {
  /** Where dead letters and skips are looked up. */
  readonly database: Database;
  readonly store: StoredLog;
  /** If `database` is a replica: its primary. */
  readonly primary?: Pick<StoredWatchOptions, "database" | "store"> | undefined;
  readonly progress: Pick<Progress, "follow">;
  /** The consumer group that stores events, and the topic that it consumes. */
  readonly group: string;
  readonly topic: string;
  /** The most events that can be waited for at once. */
  readonly capacity: number;
  readonly telemetry: Telemetry;
  /** Aborted to end all waits with the results known so far. */
  readonly stopping: AbortSignal;
}

/** Waits until events are stored or dead-lettered. */
export function createStoredWatch(options: StoredWatchOptions): StageWatch<Reached, PublishedRecord> {
  const { database, store, primary, group, topic } = options;
  return createStageWatch<Reached, PublishedRecord>({
    ...options,
    async lookUp(positions) {
      let outcomes = await outcomesOf(database, store, { group, topic }, positions);
      // A replica that is behind the one that reported the progress has no trace of the record either.
      if (primary !== undefined && outcomes.includes("skipped"))
        outcomes = await outcomesOf(primary.database, primary.store, { group, topic }, positions);
      return positions.map(({ partition, offset }, index) => {
        const outcome = outcomes[index];
        if (typeof outcome === "object") return { stage: "stored", ...outcome };
        switch (outcome) {
          case "stored":
            return { stage: "stored" };
          case "dead_lettered":
            return {
              stage: "dead_lettered",
              deadLetter: formatDeadLetterName({ group, topic, partition, offset }),
            };
          default:
            return undefined;
        }
      });
    },
  });
}

/** The time reserved before the deadline for the response to reach the client: the smaller of these two. */
const RESPONSE_MARGIN_MS = 250;
const RESPONSE_MARGIN_FRACTION = 0.25;

/** How long a call may wait, given the time left until its deadline. Both are in milliseconds. */
export function waitTime(leftMs: number): number {
  return Math.max(0, leftMs - Math.min(RESPONSE_MARGIN_MS, leftMs * RESPONSE_MARGIN_FRACTION));
}

import { publicTextOf } from "#core/public-text.ts";
import { type Job } from "#core/store/maintenance.ts";
import { type Logger } from "#runtime/log.ts";
import { BULK_STEP_MS, type NextStep, repeat } from "#runtime/periodic.ts";

import { listIndices } from "../catalog/indices.ts";
import { checkForLosses } from "../maintenance/losses.ts";
import { compareGroups, discardDay } from "./compare.ts";
import { deleteUnusedGroups } from "./delete.ts";
import { joinSmallGroups } from "./join.ts";
import { type Rebuild, rebuildStaleGroups } from "./rebuild.ts";
import { startGrouping } from "./state.ts";

/** Options for {@link createGroupUpkeep}. */
export interface UpkeepOptions extends Rebuild {
  readonly log: Logger;
}

const INTERVAL_MS = 2_000;
const RETRY_MS = 5_000;
/** Joining yields to the rest of a round after this many steps. */
const MAX_JOINS = 64;
const COMPARE_INTERVAL_MS = 60_000;
/** The pause after a comparison is at least this many times as long as it took, which matters only for a large index. */
const COMPARE_PAUSE_FACTOR = 50;

/** Builds, joins, compares and deletes the row groups. Any number of processes may run it. */
export function createGroupUpkeep(options: UpkeepOptions): Job {
  const { log } = options;
  let failure: string | undefined;

  async function update(signal: AbortSignal): Promise<NextStep> {
    const startedAt = performance.now();
    try {
      const hasMore = await updateGroups(options, signal);
      failure = undefined;
      // With a backlog it works half of the time, and leaves the rest to storing.
      return hasMore && { waitMs: performance.now() - startedAt };
    } catch (error) {
      if (signal.aborted) return false;
      failure = `grouping events: ${publicTextOf(error)}`;
      log.warn("Could not update the row groups; will retry", { error });
      return { waitMs: RETRY_MS };
    }
  }

  async function compare(signal: AbortSignal): Promise<NextStep> {
    const startedAt = performance.now();
    await mendGroups(options, signal).catch((error: unknown) => {
      // Other checks report a cluster or an index that is unavailable.
      if (!signal.aborted)
        log.warn("Could not compare the row groups with the documents; will retry", { error });
    });
    return { waitMs: Math.max(COMPARE_INTERVAL_MS, COMPARE_PAUSE_FACTOR * (performance.now() - startedAt)) };
  }

  return {
    get unhealthyReason() {
      return failure;
    },
    async run(signal) {
      const loop = { stuckAfterMs: BULK_STEP_MS, intervalMs: INTERVAL_MS, signal };
      await Promise.all([
        repeat({ ...loop, name: "Grouping events" }, () => update(signal)),
        repeat({ ...loop, name: "Comparing row groups" }, () => compare(signal)),
      ]);
    },
  };
}

/** Does a little of each kind of work on the groups, and returns whether there is more. */
export async function updateGroups(options: Rebuild, signal: AbortSignal): Promise<boolean> {
  const { db } = options;
  if (!(await startGrouping(db))) return false;
  let joins = 0;
  while (joins < MAX_JOINS && !signal.aborted && (await joinSmallGroups(db))) joins += 1;
  const hasUnused = await deleteUnusedGroups(db);
  const hasRebuilt = await rebuildStaleGroups(options, signal);
  return joins === MAX_JOINS || hasUnused || hasRebuilt === true;
}

/**
 * Has the groups of each day rebuilt that differs from its documents.
 *
 * @throws if an index could not be compared. The others are compared first.
 */
export async function mendGroups({ cluster, db, log }: UpkeepOptions, signal: AbortSignal): Promise<void> {
  const failures: unknown[] = [];
  for (const index of await listIndices(db.pool)) {
    try {
      const { differences } = await compareGroups(cluster, db.pool, index, signal);
      // If documents are lost, sums must become incomplete before they become short.
      if (differences.length > 0) await checkForLosses(cluster, db, log, signal);
      for (const { day, documents, groups } of differences) {
        await discardDay(db, day);
        const details = { index: index.name, day: new Date(day.from), documents, groups };
        log.warn("The row groups of a day differ from its documents, so they are rebuilt", details);
      }
    } catch (error) {
      signal.throwIfAborted();
      failures.push(error);
    }
  }
  if (failures.length > 0) throw failures[0];
}

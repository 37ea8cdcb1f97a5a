import { publicTextOf } from "#core/public-text.ts";
import { type Job } from "#core/store/maintenance.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { BULK_STEP_MS, repeat, UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { countPendingOffsets } from "../log/segments.ts";
import { rollUp } from "../rollups/roll-up.ts";
import { backfillPayloads } from "../search/row-groups/backfill.ts";
import { groupRows } from "../search/row-groups/build.ts";

/** The options of {@link createRollUp}. */
export interface RollUpOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** The extension attributes that have a facet. Default: none. */
  readonly facetExtensions?: readonly string[];
  /**
   * The time between rollup steps once caught up, in milliseconds. Default: 2,000. Searches count newer events
   * directly.
   */
  readonly intervalMs?: number | undefined;
}

/** The time between rollups while there are few new events or none, as a multiple of the interval. */
const QUIET_FACTOR = 5;
/** A rollup of fewer events costs nearly as much, and saves a search summary less than a millisecond. */
const FEW_EVENTS = 250;
/** The pause after a failed round, as a multiple of the interval. */
const FAILED_PAUSE_FACTOR = 5;
/**
 * This many new events trigger a rollup before the interval is over, because each search summary takes 10 ms to count
 * them directly.
 */
const EARLY_ROLLUP_EVENTS = 4_000;
/**
 * With more ungrouped offsets, there are no pauses. Working half of the time is slower than storing at full speed, and a
 * search for part of a subject reads every ungrouped event.
 */
const URGENT_OFFSETS = 50_000;

/**
 * Rolls up and groups stored events step by step. With a backlog it works half of the time, leaving the rest to readers
 * and writers, unless grouping is far behind. Several processes may run it: one that finds the lock taken skips the round.
 */
export function createRollUp(options: RollUpOptions): Job {
  const { db, telemetry, log, facetExtensions: extensions = [], intervalMs = 2_000 } = options;
  const errors = new Map<string, string>([["rolling up events", "the first rollup has not finished yet"]]);
  let lag: number | undefined;

  /** Returns the step's result; undefined if it failed or another process holds the lock. */
  async function attempt<T>(what: string, step: () => Promise<T | undefined>): Promise<T | undefined> {
    try {
      const done = await step();
      errors.delete(what);
      return done;
    } catch (error) {
      errors.set(what, `${what}: ${publicTextOf(error)}`);
      log.warn("Could not update the rollups or row groups; will retry", { what, error });
      return undefined;
    }
  }

  async function hasFewEvents(): Promise<boolean> {
    const pending = await countPendingOffsets(db, "next_offset");
    return pending > 0 && pending < FEW_EVENTS;
  }

  return {
    get unhealthyReason() {
      return errors.size === 0 ? undefined : [...errors.values()].join("; ");
    },
    async run(signal) {
      // Report no value while the lag is unknown.
      using _lag = telemetry.observe("weir.store.rollups.lag", () => (lag === undefined ? [] : [[{}, lag]]));
      let rolledUpAt = -Infinity;
      let groupedAt = -Infinity;
      let rowsSinceRollup = 0;
      let isIdle = false;
      // Once storing pauses, the rest gets a group too, or every query would scan it. That happens at most once for each
      // usual group, so a light load does not make many small ones.
      let isInBurst = false;
      let isBackfilling = false;
      const backOff = { activity: db.listener, maxMs: UPKEEP_BACK_OFF_MS };
      const loop = { name: "Rolling up events", stuckAfterMs: BULK_STEP_MS, intervalMs, signal, backOff };
      await repeat(loop, async () => {
        const startedAt = performance.now();
        const intervals = (startedAt - rolledUpAt) / intervalMs;
        const isDue =
          intervals >= QUIET_FACTOR ||
          (intervals >= 1 && !isIdle && !(await attempt("rolling up events", hasFewEvents)));
        if ((lag ?? 0) > 0 || rowsSinceRollup >= EARLY_ROLLUP_EVENTS || isDue) {
          const rolledUp = await attempt("rolling up events", () => rollUp(db));
          [lag, isIdle] = [rolledUp?.lag, rolledUp?.rows === 0];
          rowsSinceRollup = 0;
          rolledUpAt = startedAt;
        }
        const hasBurstEnded = isIdle && isInBurst;
        const grouping = { extensions, ...(hasBurstEnded && { minOffsets: FEW_EVENTS }) };
        const grouped = await attempt("grouping events", () => groupRows(db, grouping));
        if (grouped !== undefined) isInBurst = !hasBurstEnded && (isInBurst || grouped.rows > 0);
        if (grouped !== undefined && grouped.rows > 0) {
          rowsSinceRollup += grouped.rows;
          groupedAt = startedAt;
          isIdle = false;
        }
        // New events come first. A backfill that has failed, or that another worker has left, continues after a rollup.
        if (grouped?.lag === 0 && (isBackfilling || rolledUpAt === startedAt))
          isBackfilling =
            (await attempt("adding payload columns", () => backfillPayloads(db, extensions))) ?? false;
        const tookMs = performance.now() - startedAt;
        // Group often: searches read every ungrouped event, and under load thousands arrive per second.
        let pauseMs = intervalMs / (startedAt - groupedAt < intervalMs ? 32 : 1);
        if ((lag ?? 0) + (grouped?.lag ?? 0) > 0 || (isBackfilling && grouped?.lag === 0))
          pauseMs = Math.min(intervalMs, tookMs);
        if ((grouped?.lag ?? 0) > URGENT_OFFSETS) pauseMs = 0;
        if (errors.size > 0) pauseMs = intervalMs * FAILED_PAUSE_FACTOR;
        return isIdle && pauseMs === intervalMs ? undefined : { waitMs: pauseMs };
      });
    },
  };
}

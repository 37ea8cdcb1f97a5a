import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";
import { rollUp } from "#postgres/rollups/roll-up.ts";
import { groupRows } from "#postgres/search/row-groups/build.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

/** What keeping the sums by hour, and the row groups, needs. */
export interface RollUpOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** The extension attributes that have a facet; default none. */
  readonly facetExtensions?: readonly string[];
  /** The pause after everything was summed up, in milliseconds. Default: 2,000, as searches count by themselves what came since. */
  readonly intervalMs?: number | undefined;
}

/** Keeps the sums by hour, and the row groups, while it runs. */
export interface RollUp {
  /** Why it does not at the moment; undefined while it does. */
  readonly fault: string | undefined;
  /** Returns when the signal is raised and its step is done. */
  run(signal: AbortSignal): Promise<void>;
}

/** The pause after a round that failed, as a multiple of the usual one. */
const FAILED_PAUSE_FACTOR = 5;
/** So many events are summed up before the pause is over: each summary of a search takes 10 ms to count them by itself. */
const EARLY_ROLLUP_EVENTS = 4_000;

/**
 * Sums up what was stored, step by step. Behind a backlog it works half of the time, so that readers and writers have the
 * other. Several processes may do it: whoever finds another at it has nothing to do in that round.
 */
export function createRollUp(options: RollUpOptions): RollUp {
  const { db, telemetry, log, facetExtensions: extensions = [], intervalMs = 2_000 } = options;
  const errors = new Map<string, string>([["summing up events", "nothing was summed up yet"]]);
  let lag: number | undefined;

  /** What a step came to; undefined where it failed, or another process is at it. */
  async function attempt<T>(what: string, step: () => Promise<T | undefined>): Promise<T | undefined> {
    try {
      const done = await step();
      errors.delete(what);
      return done;
    } catch (error) {
      errors.set(what, `${what}: ${error instanceof Error ? error.message : String(error)}`);
      log.warn("Events could not be summed up; it is tried again", { what, error });
      return undefined;
    }
  }

  return {
    get fault() {
      return errors.size === 0 ? undefined : [...errors.values()].join("; ");
    },
    async run(signal) {
      // What is not known is not shown.
      using _lag = telemetry.observe("weir.store.rollups.lag", () => (lag === undefined ? [] : [[{}, lag]]));
      let rolledUpAt = -Infinity;
      let groupedAt = -Infinity;
      let rowsSinceRollup = 0;
      while (!signal.aborted) {
        const startedAt = performance.now();
        if (
          (lag ?? 0) > 0 ||
          rowsSinceRollup >= EARLY_ROLLUP_EVENTS ||
          startedAt - rolledUpAt >= intervalMs
        ) {
          lag = (await attempt("summing up events", () => rollUp(db)))?.lag;
          rowsSinceRollup = 0;
          rolledUpAt = startedAt;
        }
        const grouped = await attempt("grouping events", () => groupRows(db, { extensions }));
        if (grouped !== undefined && grouped.rows > 0) {
          rowsSinceRollup += grouped.rows;
          groupedAt = startedAt;
        }
        const tookMs = performance.now() - startedAt;
        // Searches look at each event that is in no group, and under load thousands come in a second.
        let pauseMs = intervalMs / (startedAt - groupedAt < intervalMs ? 32 : 4);
        if ((lag ?? 0) + (grouped?.lag ?? 0) > 0) pauseMs = Math.min(intervalMs, tookMs);
        if (errors.size > 0) pauseMs = intervalMs * FAILED_PAUSE_FACTOR;
        await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
      }
    },
  };
}

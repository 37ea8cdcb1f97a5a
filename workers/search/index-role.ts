import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";
import { analyzeNewPartitions } from "#postgres/schema/partitions.ts";
import { mergeTerms } from "#postgres/search/term-index.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Role } from "../role.ts";

/** What the index role needs. */
export interface IndexTermsOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** The pause between two rounds while little comes, in milliseconds; 400 by default. */
  readonly intervalMs?: number;
}

/** The pause after a round that failed, and after one that found much, as parts of the usual one. */
const FAILED_PAUSE_FACTOR = 10;
const BUSY_PAUSE_FACTOR = 1 / 8;
/**
 * Of some 250 events. Each look into the index compares each pending event with each key that it asks for: under load a first page took
 * 23 ms at p95 with pauses of 400 ms, and 12 with 50. Less often merged, a row costs less.
 */
const BUSY_BYTES = 256 * 1024;

/**
 * Merges some times a second, and more often under load, what inserts have left in the pending lists of the term index. Searches
 * find what is pending too, but read all of it each time, so they slow down where no process has the role. Several may have
 * it: an advisory lock keeps them apart, and whoever finds it taken has nothing to do in that round. It also sees to it that
 * PostgreSQL knows enough of a new month to use the index there.
 */
export function createIndexTerms({ db, telemetry, log, intervalMs = 400 }: IndexTermsOptions): Role {
  let fault: string | undefined = "the pending lists were not looked at yet";
  let pending: number | undefined;
  return {
    name: "index",
    ready: Promise.resolve(),
    dependencies: ["postgresql"],
    get unhealthyReason() {
      return fault;
    },
    // What keeps it from its work is tried again.
    failed: false,
    async run(signal) {
      using _pending = telemetry.observe("weir.store.terms.pending", () =>
        pending === undefined ? [] : [[{}, pending]],
      );
      let pauseMs = intervalMs;
      while (!signal.aborted) {
        // One round that finds little is not yet the end of a load.
        pauseMs = Math.min(2 * pauseMs, intervalMs);
        try {
          pending = (await mergeTerms(db))?.bytes;
          if (pending !== undefined && pending > 0) await analyzeNewPartitions(db);
          if (pending !== undefined && pending > BUSY_BYTES) pauseMs = intervalMs * BUSY_PAUSE_FACTOR;
          fault = undefined;
        } catch (error) {
          pending = undefined;
          pauseMs = intervalMs * FAILED_PAUSE_FACTOR;
          fault = error instanceof Error ? error.message : String(error);
          log.warn("The index of terms could not be merged; it is tried again", { error, inMs: pauseMs });
        }
        await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
      }
    },
  };
}

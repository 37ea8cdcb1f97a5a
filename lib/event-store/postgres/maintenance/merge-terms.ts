import { publicTextOf } from "#core/public-text.ts";
import { type Job } from "#core/store/maintenance.ts";
import { type Database, statementTimeoutOf } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { BULK_STEP_MS, repeat, UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { analyzeNewPartitions } from "../partitions/partitions.ts";
import { countStoredRecords, mergeTerms } from "../search/term-index.ts";

/** The options of {@link createIndexTerms}. */
export interface IndexTermsOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** The pause between rounds under light load, in milliseconds. Default: 1,000. */
  readonly intervalMs?: number;
}

/** The pauses after a failed round and after a busy one, as multiples of the interval. */
const FAILED_PAUSE_FACTOR = 4;
const BUSY_PAUSE_FACTOR = 1 / 20;
/**
 * About 250 events. Every index lookup compares each pending event with each of its keys, so long pending lists slow
 * searches down. Merging less often costs less per row.
 */
const BUSY_BYTES = 256 * 1024;
/** Under light load, a merge waits for about this much, but for no more than this many rounds. */
const MIN_MERGE_BYTES = BUSY_BYTES / 2;
const MAX_SKIPPED_ROUNDS = 4;

/** A merge that takes longer than this many intervals is followed by one that pauses storing. Each timeout wastes a fraction of a second of work. */
const MERGE_TIMEOUT_FACTOR = 5;
/** What a typical event adds to a pending list. */
const TYPICAL_BYTES_PER_RECORD = 1024;

const UNFINISHED_REASONS = {
  "timed out": "storing is paused repeatedly, until a long backlog of search terms has been merged",
  blocked: "merging search terms is waiting for a lock that another transaction holds",
} as const;

/** The last attempt of a round. */
interface Merged {
  /** Undefined if it left the merging to another process. */
  readonly bytes: number | undefined;
  readonly pausedStoring: boolean;
}

/**
 * The index role merges the term index's pending lists every few seconds while events are stored, and up to 20 times a second
 * under load. Searches also find pending entries but read all of them each time, so they slow down if no process has this
 * role. Several processes may have it: one that finds the advisory lock taken skips the round. The role also analyzes new
 * table partitions, so that PostgreSQL uses their index.
 */
export function createIndexTerms({ db, telemetry, log, intervalMs = 1_000 }: IndexTermsOptions): Job {
  let lastError: string | undefined = "the term index has not been merged yet";
  let pending: number | undefined;
  let lastMerge: { readonly records: number; readonly bytesPerRecord: number } | undefined;
  let skippedRounds = 0;

  function canWait(records: number): boolean {
    if (lastMerge === undefined) return false;
    const expectedBytes = (records - lastMerge.records) * lastMerge.bytesPerRecord;
    return expectedBytes > 0 && expectedBytes < MIN_MERGE_BYTES && skippedRounds < MAX_SKIPPED_ROUNDS;
  }

  /** PostgreSQL tells a list's size only by merging it to its end. */
  async function estimatePending(): Promise<number | undefined> {
    if (lastMerge === undefined) return undefined;
    return Math.max(0, (await countStoredRecords(db)) - lastMerge.records) * TYPICAL_BYTES_PER_RECORD;
  }

  /**
   * Merges until the lists are empty. Under sustained load the attempts are:
   *
   * 1. Five seconds beside storing. The list may stay short, but is never empty.
   * 2. Up to five seconds with storing paused. This usually finishes at once.
   * 3. The same with twice the time, and so on. In between, only the writers that were waiting store a batch.
   *
   * An attempt that could not pause storing is followed by one that does not try to.
   */
  async function mergeAll(signal: AbortSignal): Promise<Merged> {
    // A paused writer has the same statement timeout, and needs some of it for its own work.
    const maxTimeoutMs = statementTimeoutOf(db) / 2;
    let timeoutMs = Math.min(MERGE_TIMEOUT_FACTOR * intervalMs, maxTimeoutMs);
    let pausesStoring = false;
    while (!signal.aborted) {
      const result = await mergeTerms(db, { timeoutMs, pausesStoring });
      if (result?.unfinished === undefined) return { bytes: result?.bytes, pausedStoring: pausesStoring };
      if (pausesStoring) {
        lastError = UNFINISHED_REASONS[result.unfinished];
        pending = await estimatePending();
        timeoutMs = Math.min(2 * timeoutMs, maxTimeoutMs);
        log.warn("Merging search terms is behind", { reason: lastError });
      }
      pausesStoring = result.unfinished === "timed out";
    }
    return { bytes: undefined, pausedStoring: false };
  }

  return {
    get unhealthyReason() {
      return lastError;
    },
    async run(signal) {
      using _pending = telemetry.observe("weir.store.terms.pending", () =>
        pending === undefined ? [] : [[{}, pending]],
      );
      let pauseMs = intervalMs;
      const backOff = { activity: db.listener, maxMs: UPKEEP_BACK_OFF_MS };
      const loop = { name: "Merging search terms", stuckAfterMs: BULK_STEP_MS, intervalMs, signal, backOff };
      await repeat(loop, async () => {
        // Slow down gradually: one quiet round does not mean that the load is over.
        pauseMs = Math.min(2 * pauseMs, intervalMs);
        try {
          const records = await countStoredRecords(db);
          if (lastError === undefined && pauseMs === intervalMs && canWait(records)) {
            skippedRounds += 1;
            return { waitMs: pauseMs };
          }
          const { bytes, pausedStoring } = await mergeAll(signal);
          pending = bytes;
          const newRecords = Math.max(1, records - (lastMerge?.records ?? 0));
          lastMerge = { records, bytesPerRecord: (pending ?? 0) / newRecords };
          skippedRounds = 0;
          if (pending !== undefined && pending > 0) await analyzeNewPartitions(db);
          if (pausedStoring || (pending ?? 0) > BUSY_BYTES) pauseMs = intervalMs * BUSY_PAUSE_FACTOR;
          lastError = undefined;
        } catch (error) {
          pending = undefined;
          pauseMs = intervalMs * FAILED_PAUSE_FACTOR;
          lastError = publicTextOf(error);
          log.warn("Could not merge the term index's pending lists; will retry", { error, inMs: pauseMs });
        }
        return pending === 0 && pauseMs === intervalMs ? undefined : { waitMs: pauseMs };
      });
    },
  };
}

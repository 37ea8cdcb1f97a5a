import { BATCH_INTERVAL_MS, type BatchDelay } from "#runtime/batching.ts";

/** Decides how long a queue waits for more records. Times are in milliseconds, by `performance.now()`. */
export interface Pacer {
  /** Counts a queued record. */
  add(): void;
  /** Call it once before each batch. */
  delayAt(now: number): number;
}

/** For how long the rate of records is measured without waiting. */
const MEASURE_MS = 1_000;
/** For how long that rate is trusted. */
const PACE_MS = 10_000;
/** Waiting pays from this many batches and records in an interval. */
const [MIN_BATCHES, MIN_RECORDS] = [1.5, 2];
/** The share of the measured rate that must keep arriving, less two standard deviations of random arrivals. */
const MIN_SHARE = 0.95;

/**
 * Spaces the batches of a queue by `delayMs`, for as long as records arrive as fast as they did without that.
 * Publishers that wait for each answer fall behind within a few batches, which ends the waiting.
 */
export function createPacer(delayMs: BatchDelay): Pacer {
  let since = -Infinity;
  let records = 0;
  let batches = 0;
  let sentAt = -Infinity;
  /** Records per millisecond. Undefined while that is being measured. */
  let rate: number | undefined;

  function begin(now: number, measured: number | undefined): void {
    [since, records, batches, rate] = [now, 0, 0, measured];
  }

  return {
    add: () => void (records += 1),
    delayAt(now) {
      batches += 1;
      const elapsed = now - since;
      if (rate !== undefined) {
        const expected = rate * elapsed;
        if (elapsed >= PACE_MS || records < MIN_SHARE * expected - 2 * Math.sqrt(expected))
          begin(now, undefined);
      } else if (elapsed >= MEASURE_MS) {
        const intervals = elapsed / BATCH_INTERVAL_MS;
        // A lone publisher's records never share a batch.
        const canGain =
          records > batches && batches >= MIN_BATCHES * intervals && records >= MIN_RECORDS * intervals;
        begin(now, canGain ? records / elapsed : undefined);
      }
      const waitMs = delayMs(now - sentAt);
      sentAt = rate === undefined ? now : now + waitMs;
      return sentAt - now;
    },
  };
}

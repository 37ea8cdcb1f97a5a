import { performance } from "node:perf_hooks";

// The rule for waiting so that events share a batch. Appends, fetches and notifications follow it. A wait saves CPU time and
// costs latency, so it pays only in a process that is short of CPU time. Each of them runs one batch at a time, so batches
// also form without a wait if it is the database that is slow.
//
// A publisher waits for its append, so appends wait only if events already queue for them. The larger batches then shorten
// the queues of all later steps, which makes up for the wait.

/** The usual time from the start of one batch to the start of the next, in a busy process. */
export const BATCH_INTERVAL_MS = 8;
/** A process is busy if its event loop worked for more than this share of the last sample. */
const BUSY_SHARE = 0.5;
/** The shortest sample. */
const SAMPLE_MS = 250;
/**
 * Waiting lowers the load, so the next sample alone would end it too soon. A busy sample therefore counts for longer, in
 * proportion to how far it was above BUSY_SHARE. This is the extra time for a loop that was never idle.
 */
const MAX_HOLD_MS = 4_000;

/** Given how long ago the previous batch began, returns how long the next one waits. Times are in milliseconds. */
export type BatchDelay = (elapsedMs: number, intervalMs?: number) => number;

/** Applies the rule to an event loop. `readLoop` returns for how many milliseconds it has been idle and active in all. */
export function createBatchDelay(
  readLoop: () => { readonly idle: number; readonly active: number },
): BatchDelay {
  let sampled = readLoop();
  let busyUntil = -Infinity;
  return (elapsedMs, intervalMs = BATCH_INTERVAL_MS) => {
    const loop = readLoop();
    const [idle, active] = [loop.idle - sampled.idle, loop.active - sampled.active];
    const now = loop.idle + loop.active;
    if (idle + active >= SAMPLE_MS) {
      sampled = loop;
      const excess = (active / (idle + active) - BUSY_SHARE) / (1 - BUSY_SHARE);
      if (excess > 0) busyUntil = Math.max(busyUntil, now + SAMPLE_MS + excess * MAX_HOLD_MS);
    }
    return now < busyUntil ? Math.max(0, intervalMs - elapsedMs) : 0;
  };
}

/** The rule for this process. */
export const batchDelayMs: BatchDelay = createBatchDelay(() => performance.eventLoopUtilization());

/** What a step did during some time in which it did not wait for batches. Times are in milliseconds. */
export interface StepSample {
  readonly lengthMs: number;
  /** For how long the process's event loop worked. */
  readonly activeMs: number;
  readonly records: number;
  readonly batches: number;
  /** For how long a batch was running. */
  readonly runningMs: number;
  /** The number of batches during which further events arrived. */
  readonly batchesWithArrivals: number;
}

/** Events queue if a batch is running for more than this share of the time. */
const QUEUEING_SHARE = 0.75;
/** With fewer arrivals during batches, the events come from a lone publisher that waits for each answer. */
const MIN_SHARE_WITH_ARRIVALS = 0.25;
/** With fewer records in a batch, each may be caused by the previous one, as a handler's next event is. */
const MIN_RECORDS_PER_BATCH = 1.1;
/** An interval is long enough that the work which one batch has caused would take this share of it. */
const TARGET_SHARE = 0.45;
/** The work for a large batch is mostly that for its events, which a longer interval would not save. */
const MAX_INTERVAL_MS = 40;

/** The time from the start of one batch to the start of the next. It is 0 unless events queued in a busy process. */
export function intervalAfter(sample: StepSample): number {
  const { lengthMs, activeMs, records, batches, runningMs, batchesWithArrivals } = sample;
  const isBusy = activeMs > BUSY_SHARE * lengthMs;
  const isQueueing =
    runningMs > QUEUEING_SHARE * lengthMs &&
    batchesWithArrivals > MIN_SHARE_WITH_ARRIVALS * batches &&
    records > MIN_RECORDS_PER_BATCH * batches;
  return isBusy && isQueueing ? Math.min(activeMs / batches / TARGET_SHARE, MAX_INTERVAL_MS) : 0;
}

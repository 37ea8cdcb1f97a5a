import { performance } from "node:perf_hooks";

import { intervalAfter } from "./batching.ts";

/** Decides how long a queue waits for more records. Times are in milliseconds, by `performance.now()`. */
export interface BatchPacer {
  /** Counts the records that have arrived. */
  add(records: number): void;
  /** Call it once before each batch. */
  delayAt(now: number): number;
  /** Call it after each batch, and say whether records have arrived that it does not have. */
  endAt(now: number, hasArrivals: boolean): void;
}

/** For how long the load is measured without waiting. That time grows each time that waiting has slowed the publishers. */
const FIRST_MEASURE_MS = 500;
const MAX_MEASURE_MS = 8_000;
/** For how long a measurement is trusted. That time grows while the measurements agree, because one alone can be chance. */
const FIRST_PACE_MS = 1_000;
const MAX_PACE_MS = 16_000;
const GROWTH = 4;
/** The share of the measured rate that must keep arriving, less two standard deviations of random arrivals. */
const MIN_SHARE = 0.95;

interface Pace {
  readonly intervalMs: number;
  /** Records per millisecond. */
  readonly rate: number;
}

/**
 * Takes turns at measuring a queue without waits, and at spacing its batches if records queued. It spaces them only for as long
 * as records arrive as fast as they did before. Publishers that wait for each answer fall behind within a few batches, which
 * ends the waiting.
 *
 * @param readActiveMs returns for how long the event loop has worked in all.
 */
export function createBatchPacer(
  readActiveMs: () => number = () => performance.eventLoopUtilization().active,
): BatchPacer {
  const beginPeriod = (since: number) => ({
    since,
    activeBefore: readActiveMs(),
    records: 0,
    batches: 0,
    runningMs: 0,
    batchesWithArrivals: 0,
  });
  let period = beginPeriod(-Infinity);
  /** Undefined while the load is being measured. */
  let pace: Pace | undefined;
  let measureMs = FIRST_MEASURE_MS;
  let paceMs = FIRST_PACE_MS;
  let sentAt = -Infinity;

  function endMeasurement(now: number): void {
    const lengthMs = now - period.since;
    const intervalMs = intervalAfter({ ...period, lengthMs, activeMs: readActiveMs() - period.activeBefore });
    if (intervalMs > 0) pace = { intervalMs, rate: period.records / lengthMs };
    else {
      measureMs = FIRST_MEASURE_MS;
      paceMs = FIRST_PACE_MS;
    }
    period = beginPeriod(now);
  }

  function checkPace({ rate }: Pace, now: number): void {
    const elapsedMs = now - period.since;
    const expected = rate * elapsedMs;
    const isBehind = period.records < MIN_SHARE * expected - 2 * Math.sqrt(expected);
    if (!isBehind && elapsedMs < paceMs) return;
    // Publishers that wait for their answers fall behind at once. A later shortfall is a change of the load.
    const hasSlowed = isBehind && paceMs === FIRST_PACE_MS && elapsedMs < FIRST_PACE_MS;
    measureMs = hasSlowed ? Math.min(GROWTH * measureMs, MAX_MEASURE_MS) : FIRST_MEASURE_MS;
    paceMs = isBehind ? FIRST_PACE_MS : Math.min(GROWTH * paceMs, MAX_PACE_MS);
    pace = undefined;
    period = beginPeriod(now);
  }

  return {
    add: (records) => void (period.records += records),
    delayAt(now) {
      if (pace !== undefined) checkPace(pace, now);
      else if (now - period.since >= measureMs) endMeasurement(now);
      sentAt = pace === undefined ? now : Math.max(now, sentAt + pace.intervalMs);
      return sentAt - now;
    },
    endAt(now, hasArrivals) {
      period.batches += 1;
      period.runningMs += now - sentAt;
      if (hasArrivals) period.batchesWithArrivals += 1;
    },
  };
}

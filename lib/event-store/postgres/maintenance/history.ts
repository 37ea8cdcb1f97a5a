import { type StoredEvent } from "#core/event.ts";
import { type Age } from "#core/store/age.ts";
import { periodAt, periodOfSize, preparedSpan, type TimeSpan, uncovered } from "#core/store/periods.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { isQueryTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";

import { listPartitions } from "../partitions/catalog.ts";
import { createPartitionWithin, sampleDefaultPartition } from "../partitions/partitions.ts";

/** Options for {@link createHistoryPartitions}. */
export interface HistoryOptions {
  readonly db: Database;
  readonly log: Logger;
  /** How old an event may be at ingest. Older months get no partition, whatever other producers write to Kafka. */
  readonly timeBehindMs: number;
  /** No partition is created if there are already this many. */
  readonly maxPartitions: number;
  /** How long events are kept, which decides the size of partitions. Default: forever. */
  readonly retention?: Age | undefined;
  /** The clock, in milliseconds since 1970. */
  readonly now?: () => number;
}

/**
 * Creates table partitions for past months on demand. This is best effort: an event whose month has none is stored in
 * the default partition.
 */
export interface HistoryPartitions {
  /** Creates the partitions for events that are about to be stored. Runs no statement for recent events. Never rejects. */
  readonly prepare: (events: readonly StoredEvent[]) => Promise<void>;
  /** Creates the partitions for rows that are in the default partition, and moves the rows. */
  readonly sweep: () => Promise<void>;
  /** Like `sweep`, for rows of any age before a time, so that retention can remove them. */
  readonly sweepBefore: (cutoff: Date) => Promise<void>;
}

/** Earlier months cannot have a partition. */
const YEAR_1 = Date.parse("0001-01-01T00:00:00Z");
const TIMEOUTS = { patienceMs: 1_000, statementTimeoutMs: 3_000 };
/** Each failed attempt can stall other sessions, so the pause after one doubles between these bounds. */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [2_000, 60_000];
/** The pause for a month that is over the partition limit, until retention may have made room. */
const SKIP_MS = HOUR_MS;

/** See {@link HistoryPartitions}. */
export function createHistoryPartitions(options: HistoryOptions): HistoryPartitions {
  const { db, log, timeBehindMs, maxPartitions, retention, now = Date.now } = options;
  const skippedUntil = new Map<string, number>();
  let [pausedUntil, pauseMs] = [0, MIN_PAUSE_MS];
  // One attempt at a time, so that waiting batches hold no connections.
  let lastAttempt = Promise.resolve();

  /** The time that ingest accepts, and for which the maintain role creates no partitions in advance. */
  function history(): TimeSpan {
    return {
      from: periodOfSize(now() - timeBehindMs, "month").from,
      before: preparedSpan(retention, now()).from,
    };
  }

  function skip(month: string, ms: number, message: string): void {
    skippedUntil.set(month, now() + ms);
    log.warn(`${message} The month's events stay in the default partition.`, { month, maxPartitions });
  }

  async function createMonth(month: string, period: TimeSpan): Promise<void> {
    try {
      const outcome = await createPartitionWithin(db, period, { ...TIMEOUTS, maxPartitions });
      if (outcome === "created") log.info("Table partition created", { month });
      if (outcome === "too many")
        skip(month, SKIP_MS, "There are too many table partitions. Raise WEIR_MAX_TABLE_PARTITIONS.");
    } catch (error) {
      // The month only grows, so every further attempt would stall storing and searches in vain.
      if (isQueryTimeout(error))
        skip(
          month,
          Infinity,
          "Creating a table partition took too long. Create it with the partition command.",
        );
      throw error;
    }
  }

  async function attempt(periods: ReadonlyMap<string, TimeSpan>): Promise<void> {
    const due = [...periods].filter(([month]) => (skippedUntil.get(month) ?? 0) <= now());
    if (due.length === 0 || now() < pausedUntil) return;
    try {
      const existing = await listPartitions(db.pool);
      for (const [month, period] of due) {
        if (uncovered(period, existing).length === 0) continue;
        await createMonth(month, period);
        pauseMs = MIN_PAUSE_MS;
      }
    } catch (error) {
      log.warn("Could not create a table partition; using the default partition for now", { error });
      pausedUntil = now() + pauseMs;
      pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
    }
  }

  async function ensure(times: readonly number[]): Promise<void> {
    if (times.length === 0) return;
    const months = new Map(
      times.map((time) => [new Date(time).toISOString().slice(0, "YYYY-MM".length), time]),
    );
    const periods = new Map(Array.from(months, ([month, time]) => [month, periodAt(time, retention, now())]));
    lastAttempt = lastAttempt.then(() => attempt(periods));
    await lastAttempt;
  }

  async function sweep({ from, before }: TimeSpan): Promise<void> {
    await ensure((await sampleDefaultPartition(db, new Date(from), new Date(before))).map(Number));
  }

  return {
    prepare(events) {
      const { from, before } = history();
      const times: number[] = [];
      for (const { event, acceptTime } of events) {
        const time = event.time === undefined ? acceptTime : event.time.seconds * 1_000;
        if (time < before && time >= from) times.push(time);
      }
      return ensure(times);
    },
    sweep: () => sweep(history()),
    sweepBefore: (cutoff) => sweep({ from: YEAR_1, before: Math.min(cutoff.getTime(), history().before) }),
  };
}

import { type StoredEvent } from "../event.ts";
import { type ShortRetention } from "../retention/rule.ts";
import { type SizedPeriod, type SizedShortDay } from "./forecast.ts";
import { type OffsetRange, type PartitionRange } from "./log.ts";
import { type TimeSpan } from "./periods.ts";

/**
 * The work that keeps an event store fast and within its retention. Workers decide when it runs. Any number of them may
 * run each part at once. `Tx` is a transaction in the database that has the checkpoints and deliveries.
 */
export interface StoreMaintenance<Tx> {
  /** Makes room for events that are about to be written. It is quick for recent events, and never rejects. */
  prepare(events: readonly StoredEvent[]): Promise<void>;
  /**
   * Returns the time from which retention counts back: the earliest of the worker's clock, the store's clock and the
   * newest event. Any of them can be wrong, and trusting one that is ahead would permanently remove live data.
   */
  retentionTime(clock: Date): Promise<Date>;
  /** Lists the store's periods that end at or before a time, oldest first. Every event in them can be removed. */
  listExpired(cutoff: Date): Promise<readonly TimeSpan[]>;
  /**
   * Finds the first `limit` events that were stored from a range and occurred in a period. Returns their offsets as the
   * fewest ranges, in order. It sees every event whose checkpoint has committed.
   */
  listOffsets(
    tx: Tx,
    period: ExpiredPeriod,
    range: PartitionRange,
    limit: number,
  ): Promise<readonly OffsetRange[]>;
  /**
   * Removes one of the listed periods with everything derived from its events, and raises the log floor. Does nothing if
   * the period is already gone. An event of that period that is written later is new.
   *
   * @throws if it could not be removed. Call it again later.
   */
  remove(period: TimeSpan, removal: Removal<Tx>, signal: AbortSignal): Promise<void>;
  /** Measures the periods that have events, oldest first, without their short parts. Absent if they take no space in the database. */
  readonly measurePeriods?: () => Promise<readonly SizedPeriod[]>;
  readonly short: ShortMaintenance<Tx>;
  /** Run by the maintain role, before its own tasks. */
  readonly tasks: readonly Task[];
  /** Run by the maintain role, beside the tasks. */
  readonly upkeep: Job;
  /** Run by the index role. */
  readonly indexing: Job;
}

/** The events that one removal takes. */
export interface ExpiredPeriod extends TimeSpan {
  /** Patterns for their sources. Default: all sources. */
  readonly sources?: readonly string[];
}

/** A day, or some of one, in the short parts of some patterns. */
export type ShortPeriod = Required<ExpiredPeriod>;

/** The work of the short retention. `sources` are the patterns of a rule, which covers a short part if one of them matches all of its sources. */
export interface ShortMaintenance<Tx> {
  /** Lists the periods that are due at a time, oldest first. */
  listExpired(rule: ShortRetention, now: Date): Promise<readonly ShortPeriod[]>;
  /** Like {@link StoreMaintenance.remove}. It always frees the space, and records what has expired from each part. */
  remove(period: ShortPeriod, removal: Omit<Removal<Tx>, "drop">, signal: AbortSignal): Promise<void>;
  /** Deletes the keys and finished deliveries of the removed events, and the covered parts that have expired whole. */
  cleanUp(sources: readonly string[], cutoff: Date, signal: AbortSignal): Promise<void>;
  /** Measures the days of the short parts that have events, oldest first, whether or not a rule still covers them. */
  measureDays(): Promise<readonly SizedShortDay[]>;
}

/** How to remove a period. */
export interface Removal<Tx> {
  /** Also frees the space. Otherwise the events are set aside, for an operator to archive. */
  readonly drop: boolean;
  /**
   * Saves what must outlive the events, and stops storing until the transaction ends. The store calls it while they can
   * still be read, in the transaction that raises the log floor. If it fails, nothing is removed.
   *
   * @param isCaughtUp the store has stopped storing, and no event of the period was committed since `catchUp` began. Then
   *   {@link StoreMaintenance.listOffsets} is not called.
   */
  readonly preserve: (tx: Tx, isCaughtUp?: boolean) => Promise<void>;
  /** Saves the same for what is stored so far, while storing continues. For a store whose reads can be slow. */
  readonly catchUp: () => Promise<void>;
}

/** A periodic task. If it fails, it is retried in the next round. */
export interface Task {
  readonly name: string;
  readonly everyMs: number;
  run(now: Date, signal: AbortSignal): Promise<void>;
  /**
   * Until when it can wait for another session's lock without harm, in milliseconds since 1970. Default: for 12 hours.
   */
  readonly deadline?: (now: Date) => Promise<number>;
}

/** Continuous work that retries its own failures. */
export interface Job {
  /** Why it is currently failing; undefined while it is healthy. */
  readonly unhealthyReason: string | undefined;
  /** Resolves after the signal is aborted and the current step has finished. */
  run(signal: AbortSignal): Promise<void>;
}

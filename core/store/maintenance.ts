import { type StoredEvent } from "../event.ts";

/**
 * The work that keeps an event store fast and within its retention. Workers decide when it runs. Any number of them may
 * run each part at once.
 */
export interface StoreMaintenance {
  /** Makes room for events that are about to be written. It is quick for recent events, and never rejects. */
  prepare(events: readonly StoredEvent[]): Promise<void>;
  /**
   * Returns the time from which retention counts back: the earliest of the worker's clock, the store's clock and the
   * newest event. Any of them can be wrong, and trusting one that is ahead would permanently remove live data.
   */
  retentionTime(clock: Date): Promise<Date>;
  /**
   * Removes expired events with everything derived from them, and raises the log floor. It may remove them in large
   * units, so an event can stay until its neighbours have expired too. Events whose deliveries can be retried stay.
   *
   * @throws if something could not be removed. Call it again later.
   */
  expire(plan: RetentionPlan, signal: AbortSignal): Promise<void>;
  /** Run by the maintain role, before its own tasks. */
  readonly tasks: readonly Task[];
  /** Run by the maintain role, beside the tasks. */
  readonly upkeep: Job;
  /** Run by the index role. */
  readonly indexing: Job;
}

/** The parameters of a retention run. */
export interface RetentionPlan {
  /** Events that occurred before this time are removed. */
  readonly cutoff: Date;
  /**
   * Events accepted or stored since this time may still be in Kafka. They must stay, or a rewind would store them
   * again.
   */
  readonly loggedSince: Date;
  /** Also frees the space. Otherwise removed events are set aside, for an operator to archive. */
  readonly drop: boolean;
}

/** A periodic task. If it fails, it is retried in the next round. */
export interface Task {
  readonly name: string;
  readonly everyMs: number;
  run(now: Date, signal: AbortSignal): Promise<void>;
}

/** Continuous work that retries its own failures. */
export interface Job {
  /** Why it is currently failing; undefined while it is healthy. */
  readonly unhealthyReason: string | undefined;
  /** Resolves after the signal is aborted and the current step has finished. */
  run(signal: AbortSignal): Promise<void>;
}

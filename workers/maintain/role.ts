import { setTimeout as sleep } from "node:timers/promises";

import {
  countDefaultRows,
  countMonthsAhead,
  ensurePartitions,
} from "#postgres/store/partitions/partitions.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  type Age,
  subtractAge,
  safeRetentionTime,
  countDetached,
  deleteDuplicates,
  deleteTimelessKeys,
  retirePartitions,
} from "#postgres/store/partitions/retention.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Reconcile } from "../dead-letters/reconcile.ts";
import { type Role } from "../role.ts";
import { createRollUp } from "../rollups/roll-up.ts";

/** How long events are kept. */
export interface Retention {
  readonly age: Age;
  /** Drop table partitions after detaching them. */
  readonly drop: boolean;
  /** Returns the retention of the events topic, in milliseconds or Infinity. Events that may still be in Kafka are kept. */
  readonly logMs: () => Promise<number>;
}

/** Options for {@link createMaintain}. */
export interface MaintainOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** If omitted, events are kept forever. */
  readonly retention?: Retention | undefined;
  /** Moves rows from the default partition to new monthly partitions in each round. */
  readonly sweep?: () => Promise<void>;
  /** Reconciles part of the dead-letter index in each round. */
  readonly reconcile?: Reconcile;
  /** More tasks, which run after the built-in ones. */
  readonly tasks?: readonly Task[];
  /** The clock; the system clock by default. */
  readonly now?: () => Date;
  /** The pause between two rounds, in milliseconds; a minute by default. */
  readonly intervalMs?: number;
  /** The extension attributes that have a facet; default none. */
  readonly facetExtensions?: readonly string[];
  /** The interval between rollup updates, in milliseconds; two seconds by default. */
  readonly rollUpMs?: number | undefined;
}

/** A periodic task. If it fails, it is retried in the next round. */
export interface Task {
  readonly name: string;
  readonly everyMs: number;
  run(now: Date, signal: AbortSignal): Promise<void>;
}

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
/**
 * Kafka can keep a record this long past its retention: it deletes whole segments, and a segment spans up to seven
 * days.
 */
const SEGMENT_MS = 8 * DAY_MS;

/**
 * Maintains the database. At startup and then daily, it creates upcoming monthly table partitions and retires expired
 * ones. Every round, it reconciles part of the dead-letter index and counts the rows in the default partition, which
 * should be empty. It updates the rollups in parallel. Several workers can have this role, because the tasks are
 * idempotent and use advisory locks.
 */
export function createMaintain(options: MaintainOptions): Role {
  const { db, telemetry, log, now = () => new Date() } = options;
  const { intervalMs = MINUTE_MS, rollUpMs, facetExtensions = [] } = options;
  const rollUp = createRollUp({ db, telemetry, log, facetExtensions, intervalMs: rollUpMs });
  let lastError: string | undefined = "the table partitions have not been checked yet";
  let seen:
    | { readonly defaultRows: number; readonly monthsAhead: number; readonly detached: number }
    | undefined;
  const { sweep, reconcile } = options;
  // Reconciliation comes last, because it can block on an unavailable Kafka.
  const tasks: readonly Task[] = [
    ...dailyTasks(options),
    ...(sweep === undefined ? [] : [{ name: "emptying the default partition", everyMs: 0, run: sweep }]),
    { name: "counting rows", everyMs: 0, run: count },
    ...(options.tasks ?? []),
    ...(reconcile === undefined ? [] : [{ name: "reconciling dead letters", everyMs: 0, run: reconcile }]),
  ];
  const doneAt = new Map<Task, number>();

  async function count(time: Date): Promise<void> {
    try {
      const [defaultRows, monthsAhead, detached] = [
        await countDefaultRows(db),
        await countMonthsAhead(db, time),
        await countDetached(db),
      ];
      if (defaultRows > 0 && defaultRows !== seen?.defaultRows) {
        log.error("The default partition has rows because the table partition for their month was missing", {
          rows: defaultRows,
        });
      }
      seen = { defaultRows, monthsAhead, detached };
    } catch (error) {
      // Report no metrics rather than stale ones.
      seen = undefined;
      throw error;
    }
  }

  /** Runs every task that is due, even if an earlier one fails. Returns the failures. */
  async function round(signal: AbortSignal): Promise<string | undefined> {
    const time = now();
    const failures: string[] = [];
    for (const task of tasks) {
      const last = doneAt.get(task);
      // Math.abs makes a task run again after the clock is set back, since it last ran with the wrong time.
      const isDone = last !== undefined && Math.abs(time.getTime() - last) < task.everyMs;
      if (signal.aborted || isDone) continue;
      try {
        await task.run(time, signal);
        doneAt.set(task, time.getTime());
      } catch (error) {
        failures.push(`${task.name}: ${error instanceof Error ? error.message : String(error)}`);
        log.warn("A maintenance task failed and will be retried", {
          what: task.name,
          error,
          inMs: intervalMs,
        });
      }
    }
    return failures.length === 0 ? undefined : failures.join("; ");
  }

  async function runRounds(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const failures = await round(signal);
      if (!signal.aborted) lastError = failures;
      await sleep(intervalMs, undefined, { signal }).catch(() => undefined);
    }
  }

  return {
    name: "maintain",
    ready: Promise.resolve(),
    dependencies: reconcile === undefined ? ["postgresql"] : ["kafka", "postgresql"],
    get unhealthyReason() {
      return [lastError, rollUp.unhealthyReason].filter((each) => each !== undefined).join("; ") || undefined;
    },
    // Every failure is retried.
    failed: false,
    async run(signal) {
      using _rows = telemetry.observe("weir.store.default_partition.rows", () =>
        seen === undefined ? [] : [[{}, seen.defaultRows]],
      );
      using _ahead = telemetry.observe("weir.store.partitions.ahead", () =>
        seen === undefined ? [] : [[{}, seen.monthsAhead]],
      );
      using _detached = telemetry.observe("weir.store.partitions.detached", () =>
        seen === undefined ? [] : [[{}, seen.detached]],
      );
      await Promise.all([rollUp.run(signal), runRounds(signal)]);
    },
  };
}

function dailyTasks({ db, telemetry, log, retention }: MaintainOptions): readonly Task[] {
  const tasks: Task[] = [
    {
      name: "creating partitions",
      everyMs: DAY_MS,
      async run(time) {
        for (const name of await ensurePartitions(db, time))
          log.info("Table partition created", { partition: name });
      },
    },
  ];
  if (retention !== undefined) {
    tasks.push({
      name: "retention",
      everyMs: DAY_MS,
      async run(clock, signal) {
        const time = await safeRetentionTime(db, clock);
        if (clock.getTime() - time.getTime() > 30 * DAY_MS) {
          log.warn(
            "This worker's clock is ahead of PostgreSQL's clock or of the newest event, so retention uses the earlier time",
            { clock, time },
          );
        }
        const loggedSince = new Date(Math.max(0, time.getTime() - (await retention.logMs()) - SEGMENT_MS));
        const plan = { cutoff: subtractAge(time, retention.age), loggedSince, drop: retention.drop };
        const retired = await retirePartitions(db, plan);
        for (const { name: partition, outcome } of retired) {
          if (outcome === "failed") continue;
          if (outcome === "needed") {
            log.warn(
              "An expired table partition is kept because its events may still be in Kafka or have deliveries",
              {
                partition,
              },
            );
          } else {
            log.info("Retention removed a table partition", { partition, outcome });
            telemetry.count("weir.store.retention.partitions", { outcome });
          }
        }
        const removed = await deleteDuplicates(db, plan, signal);
        telemetry.count("weir.store.retention.duplicates", {}, removed);
        await deleteTimelessKeys(db, plan, signal);
        const failed = retired.find((each) => each.outcome === "failed");
        if (failed !== undefined) throw failed.error;
      },
    });
  }
  return tasks;
}

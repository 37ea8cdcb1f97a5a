import { setTimeout as sleep } from "node:timers/promises";

import { countDefaultRows, countMonthsAhead, ensurePartitions } from "#postgres/schema/partitions.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  type Age,
  subtractAge,
  safeRetentionTime,
  countDetached,
  deleteDuplicates,
  retirePartitions,
} from "#postgres/schema/retention.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Reconcile } from "../dead-letters/reconcile.ts";
import { type Role } from "../role.ts";
import { createRollUp } from "../rollups/roll-up.ts";

/** How long events stay. */
export interface Retention {
  readonly age: Age;
  /** Drop the partitions that it detaches. */
  readonly drop: boolean;
  /** How long the topic of the events keeps a record, in milliseconds: what may be on the log still stays. */
  readonly logMs: number;
}

/** What the maintain role needs. */
export interface MaintainOptions {
  readonly db: Database;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** Without it events stay for ever. */
  readonly retention?: Retention | undefined;
  /** Puts the index of the dead letters right, each round by a portion. */
  readonly reconcile?: Reconcile;
  /** The clock that partitions are made by; the real one by default. */
  readonly now?: () => Date;
  /** The pause between two rounds, in milliseconds; a minute by default. */
  readonly intervalMs?: number;
  /** The extension attributes that have a facet; default none. */
  readonly facetExtensions?: readonly string[];
  /** How old the sums by hour grow before what was stored is added to them, in milliseconds; two seconds by default. */
  readonly rollUpMs?: number | undefined;
}

/** A duty, done again after a while; a round later where it failed. */
interface Task {
  readonly name: string;
  readonly everyMs: number;
  run(now: Date, signal: AbortSignal): Promise<void>;
}

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
/** How much longer than its retention the log may have a record: a segment goes as a whole, and takes records for seven days. */
const SEGMENT_MS = 8 * DAY_MS;

/**
 * Keeps the tables: makes the monthly partitions of the events table ahead and takes out those that retention is over for,
 * at once and then daily; and in every round puts a portion of the index of the dead letters right and counts the rows of
 * the default partition, where none should be. Beside the rounds it keeps the sums by hour. Several
 * processes may have the role: advisory locks keep them apart, and what one has done the others find.
 */
export function createMaintain(options: MaintainOptions): Role {
  const { db, telemetry, log, now = () => new Date() } = options;
  const { intervalMs = MINUTE_MS, rollUpMs, facetExtensions = [] } = options;
  const rollUp = createRollUp({ db, telemetry, log, facetExtensions, intervalMs: rollUpMs });
  let lastError: string | undefined = "the partitions were not looked at yet";
  let seen:
    | { readonly defaultRows: number; readonly monthsAhead: number; readonly detached: number }
    | undefined;
  const { reconcile } = options;
  // Last what waits for Kafka, which may be away.
  const tasks: readonly Task[] = [
    ...dailyTasks(options),
    { name: "counting rows", everyMs: 0, run: count },
    ...(reconcile === undefined ? [] : [{ what: "reconciling dead letters", everyMs: 0, run: reconcile }]),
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
        log.error("Rows are in the default partition: the partition of their month was missing", {
          rows: defaultRows,
        });
      }
      seen = { defaultRows, monthsAhead, detached };
    } catch (error) {
      // What is not known is not shown.
      seen = undefined;
      throw error;
    }
  }

  /** Does what is due, each duty whatever became of the others; answers what failed. */
  async function round(signal: AbortSignal): Promise<string | undefined> {
    const time = now();
    const failures: string[] = [];
    for (const task of tasks) {
      const last = doneAt.get(task);
      // Also where the clock was put back by as much: what was done by a wrong one is done again.
      const isDone = last !== undefined && Math.abs(time.getTime() - last) < task.everyMs;
      if (signal.aborted || isDone) continue;
      try {
        await task.run(time, signal);
        doneAt.set(task, time.getTime());
      } catch (error) {
        failures.push(`${task.name}: ${error instanceof Error ? error.message : String(error)}`);
        log.warn("Maintenance failed and is tried again", { what: task.name, error, inMs: intervalMs });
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
      return [lastError, rollUp.fault].filter((each) => each !== undefined).join("; ") || undefined;
    },
    // What keeps it from its work is tried again.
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
      name: "making partitions",
      everyMs: DAY_MS,
      async run(time) {
        for (const name of await ensurePartitions(db, time)) log.info("Partition made", { partition: name });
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
            "Retention goes by an earlier time than this worker's clock: PostgreSQL's, or that of the newest event",
            { clock, time },
          );
        }
        const loggedSince = new Date(time.getTime() - retention.logMs - SEGMENT_MS);
        const plan = { cutoff: subtractAge(time, retention.age), loggedSince, drop: retention.drop };
        const retired = await retirePartitions(db, plan);
        for (const { name: partition, outcome } of retired) {
          if (outcome === "failed") continue;
          if (outcome === "needed") {
            log.warn("A partition is old enough to go and stays: events of it may be on the log still", {
              partition,
            });
          } else {
            log.info("Retention took a partition out of the table", { partition, outcome });
            telemetry.count("weir.store.retention.partitions", { outcome });
          }
        }
        const removed = await deleteDuplicates(db, plan, signal);
        telemetry.count("weir.store.retention.duplicates", {}, removed);
        const failed = retired.find((each) => each.outcome === "failed");
        if (failed !== undefined) throw failed.error;
      },
    });
  }
  return tasks;
}

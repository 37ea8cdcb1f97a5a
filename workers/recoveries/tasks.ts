import { JOBS_CHANNEL } from "#postgres/db/jobs.ts";
import { type Database } from "#postgres/db/pool.ts";
import { discardCancelledItems, listRunning, recordFailure, takeStep } from "#postgres/recoveries/steps.ts";
import { type Logger } from "#runtime/log.ts";
import { type BackOff, createPeriodicTask, type NextStep, type PeriodicTask } from "#runtime/periodic.ts";

import { type WorkerContext } from "../context.ts";

/** A new recovery is announced, so this paces only retries and tenants that have overspent, and covers lost notifications. */
const POLL_MS = 5_000;
const DISCARD_INTERVAL_MS = 10_000;

/** The tasks that run recoveries, one step of each in turn. Any number of workers can run them. */
export function createRecoveryTasks(
  { config, store, db: { listener } }: Pick<WorkerContext, "config" | "store" | "db">,
  db: Database,
  log: Logger,
  backOff: BackOff,
): readonly PeriodicTask[] {
  async function stepAll(signal: AbortSignal): Promise<NextStep> {
    let waitMs = POLL_MS;
    const failures: Error[] = [];
    const running = await listRunning(db);
    if (running.length === 0) return false;
    for (const id of running) {
      if (signal.aborted) break;
      try {
        waitMs = Math.min(waitMs, await takeStep(db, store, id, config.tenants.limits));
      } catch (cause) {
        const error = cause instanceof Error ? cause : new Error(String(cause));
        failures.push(error);
        await recordFailure(db, id, error.message);
      }
    }
    // A recovery that keeps failing must not slow down the others.
    if (waitMs === POLL_MS && failures[0] !== undefined) throw failures[0];
    return waitMs === 0 || { waitMs };
  }

  return [
    createPeriodicTask("Running recoveries", POLL_MS, log, stepAll, {
      wakeOn: { listener, channel: JOBS_CHANNEL },
      backOff,
    }),
    createPeriodicTask(
      "Discarding the plans of cancelled recoveries",
      DISCARD_INTERVAL_MS,
      log,
      () => discardCancelledItems(db),
      { backOff },
    ),
  ];
}

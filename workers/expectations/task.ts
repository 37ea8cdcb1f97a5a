import { type Database } from "#postgres/db/pool.ts";
import { listDueExpectations } from "#postgres/deliveries/expectations.ts";
import { type Logger } from "#runtime/log.ts";
import { type Activity, createPeriodicTask, type PeriodicTask } from "#runtime/periodic.ts";

import { type WorkerContext } from "../context.ts";
import { checkExpectations } from "./check.ts";
import { readStoredUntil, WRITE_MARGIN_MS } from "./stored-until.ts";

const POLL_MS = 2_000;
/** The longest wait while Weir is idle. A finding must appear within a minute of its deadline. */
const MAX_POLL_MS = 20_000;
/** After a start or an outage, relays and producers get this long to send what they could not, before anything counts as missing. */
const GRACE_MS = 15_000;

/** Finds silent subscriptions and overdue deliveries. Any number of workers can run it. */
export function createExpectationTask(
  { store, eventLog, config }: WorkerContext,
  db: Database,
  log: Logger,
  activity: Activity,
): PeriodicTask {
  const storing = {
    db,
    admin: eventLog.admin,
    group: config.workers.persistGroup,
    topic: eventLog.topics[0].name,
  };
  let unavailableAt = performance.now();

  async function step(signal: AbortSignal): Promise<boolean> {
    const due = await listDueExpectations(db, WRITE_MARGIN_MS).catch((error: unknown) => {
      unavailableAt = performance.now();
      throw error;
    });
    if (due.length === 0) return false;
    const storedUntil = await readStoredUntil(storing);
    if (storedUntil === undefined) unavailableAt = performance.now();
    else if (performance.now() - unavailableAt >= GRACE_MS)
      return checkExpectations({ db, store }, due, storedUntil, signal);
    return false;
  }

  return createPeriodicTask("Checking expectations", POLL_MS, log, step, {
    backOff: { activity, maxMs: MAX_POLL_MS },
  });
}

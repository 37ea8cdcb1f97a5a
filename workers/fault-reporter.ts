import { reportFaults } from "#postgres/consumers/worker-faults.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";

import { type WorkerContext } from "./context.ts";
import { type Role } from "./role.ts";

const INTERVAL_MS = 2_000;

/** Saves the faults of a worker's roles, for `weir status`. It runs no statement while there are none. */
export function createFaultReporter({ db, workerId, log }: WorkerContext, roles: readonly Role[]): Service {
  let hasReported = false;
  const task = createPeriodicTask("Reporting faults", INTERVAL_MS, log.scope("status"), async () => {
    const found = roles.flatMap(({ name: role, faults = [], postponed = [] }) => [
      ...faults.map((message) => ({ role, message })),
      ...postponed.map((message) => ({ role, message, isPostponed: true })),
    ]);
    if (found.length === 0 && !hasReported) return;
    hasReported = true;
    await reportFaults(db, workerId, found);
    hasReported = found.length > 0;
  });
  return {
    name: "fault reporter",
    ready: Promise.resolve(),
    async run(signal) {
      await task.run(signal);
      // If this fails, the report expires.
      if (hasReported) await reportFaults(db, workerId, []).catch(() => undefined);
    },
  };
}

import { randomUUID } from "node:crypto";

import { type Unconfirmed } from "#core/retention/consent.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { listProcessFaults } from "#runtime/process-faults.ts";
import { type Service } from "#runtime/service.ts";

import { type Database } from "../db/pool.ts";
import { type Fault, reportFaults } from "./worker-faults.ts";

/** What a worker's role says about its background tasks. */
interface RoleFaults {
  readonly name: string;
  readonly faults?: readonly string[];
  readonly postponed?: readonly string[];
  readonly unconfirmedRetention?: Unconfirmed | undefined;
}

const INTERVAL_MS = 2_000;

/**
 * Saves the faults of this process and of its roles, so that every server can show them in `weir status`. It runs no
 * statement while there are none.
 */
export function createFaultReporter(db: Database, log: Logger, roles: readonly RoleFaults[] = []): Service {
  const reporterId = randomUUID();
  let hasReported = false;
  const task = createPeriodicTask("Reporting faults", INTERVAL_MS, log.scope("status"), async () => {
    const found: Fault[] = [
      ...listProcessFaults().map((fault) => ({ ...fault, role: "process" })),
      ...roles.flatMap(({ name: role, faults = [], postponed = [] }) => [
        ...faults.map((message) => ({ role, message })),
        ...postponed.map((message) => ({ role, message, isPostponed: true })),
      ]),
      ...roles.flatMap(({ name: role, unconfirmedRetention: unconfirmed }): Fault[] =>
        unconfirmed === undefined ? [] : [{ ...unconfirmed, role, code: "RETENTION_UNCONFIRMED" }],
      ),
    ];
    if (found.length === 0 && !hasReported) return;
    hasReported = true;
    await reportFaults(db, reporterId, found);
    hasReported = found.length > 0;
  });
  return {
    name: "fault reporter",
    ready: Promise.resolve(),
    async run(signal) {
      await task.run(signal);
      // If this fails, the report expires.
      if (hasReported) await reportFaults(db, reporterId, []).catch(() => undefined);
    },
  };
}

import { misconfigurationsOf } from "#core/deliveries/misconfiguration.ts";
import { type Fault, listFaults } from "#postgres/consumers/worker-faults.ts";
import { isMaintainMissing } from "#postgres/db/maintainers.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";
import { listProcessFaults, type ProcessFault } from "#runtime/process-faults.ts";

import { type Finding } from "./finding.ts";

/** What is wrong on one worker is often wrong on all. */
const MAX_NAMED = 3;

const MISCONFIGURATIONS = {
  "secret keys": ["WORKER_LACKS_KEY", "It lacks a secret key."],
  clock: ["WORKER_CLOCK_WRONG", "Its clock differs from PostgreSQL's."],
} as const;

/** Finds the workers that lack a secret key or have a wrong clock. */
export async function checkWorkers(database: Database, signal: AbortSignal): Promise<Finding[]> {
  const found = (await listDeliveryWorkers(database, signal)).flatMap(misconfigurationsOf);
  return Array.from(
    Map.groupBy(found, ({ part }) => part),
    ([part, alike]) => {
      const named = alike.slice(0, MAX_NAMED).map(({ message }) => message);
      const [code, cause] = MISCONFIGURATIONS[part];
      return {
        code,
        severity: "problem",
        resource: "",
        part,
        title: "A worker is misconfigured",
        detail: `${cause} Affected workers: ${alike.length}. ${alike[0]!.remedy}`,
        // A worker's name contains its host.
        lastError: named.join(" "),
      };
    },
  );
}

/** Finds that workers run, but none with the maintain role. Nothing else shows that until the disk is full. */
export async function checkMaintainRole(database: Database, signal: AbortSignal): Promise<Finding[]> {
  if (!(await isMaintainMissing(database, signal))) return [];
  const detail =
    "Retention, erasures, rollups and the creation of table partitions have stopped. Start a worker that has the role, or add maintain to WEIR_WORKER_ROLES.";
  return [
    {
      code: "MAINTAIN_ROLE_MISSING",
      severity: "problem",
      resource: "",
      title: "No worker has the maintain role",
      detail,
    },
  ];
}

/** Finds the faults of processes, and the roles that have a background task that keeps failing, or that is postponed. */
export async function checkFaults(database: Database, signal: AbortSignal): Promise<Finding[]> {
  const all = await listFaults(database, signal);
  const byRole = (isPostponed: boolean) =>
    Map.groupBy(
      all.filter((each) => each.code === undefined && (each.isPostponed ?? false) === isPostponed),
      ({ role }) => role,
    );
  const problems = Array.from(byRole(false), ([role, faults]): Finding => ({
    code: "TASK_FAILING",
    severity: "problem",
    resource: `roles/${role}`,
    part: `${role} role`,
    title: `A task of the ${role} role keeps failing`,
    detail: "The workers' log has each failure.",
    lastError: [...new Set(faults.map(({ message }) => message.replace(/\.?$/, ".")))].join(" "),
  }));
  const notes = Array.from(byRole(true), ([role, tasks]): Finding => ({
    code: "TASK_POSTPONED",
    severity: "note",
    resource: `roles/${role}`,
    part: `${role} role`,
    title: "Maintenance waits for another transaction",
    detail: `A transaction such as a backup is using the tables. Weir tries again every minute, and there is still time. Postponed: ${[...new Set(tasks.map(({ message }) => message))].join(", ")}.`,
  }));
  return [...describeProcessFaults(all), ...problems, ...notes];
}

type Wording = Pick<Finding, "severity" | "title"> & { readonly remedy: string };

const WORDING: Readonly<Record<ProcessFault["code"], Wording>> = {
  TASK_STUCK: {
    severity: "problem",
    title: "A background task is stuck",
    remedy: "Look for a lock or a dependency that does not respond. If there is none, restart the process.",
  },
  AUDIT_LINES_DROPPED: {
    severity: "warning",
    title: "A server's log is missing audited changes",
    remedy: "Fix the program that reads the log, and then take a backup.",
  },
};

/** Returns one finding for each kind of fault that a process has reported, or that this process has. */
function describeProcessFaults(reported: readonly Fault[]): Finding[] {
  // This process may be unable to save its own report.
  const all = [...reported, ...listProcessFaults()];
  return Object.entries(WORDING).flatMap(([code, { remedy, ...wording }]) => {
    const faults = all.filter((fault) => fault.code === code);
    if (faults.length === 0) return [];
    const messages = new Set(faults.map(({ message }) => message));
    const processes = new Set(faults.map(({ process }) => process));
    return {
      ...wording,
      code,
      resource: "",
      part: "processes",
      detail: [...messages, remedy].join(" "),
      lastError: `Affected processes: ${[...processes].join(", ")}.`,
    };
  });
}

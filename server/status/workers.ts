import { misconfigurationsOf } from "#core/deliveries/misconfiguration.ts";
import { type Fault, listFaults } from "#postgres/consumers/worker-faults.ts";
import { isMaintainMissing } from "#postgres/db/maintainers.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";
import { weirCommand } from "#runtime/installation.ts";
import { listProcessFaults, type ProcessFault } from "#runtime/process-faults.ts";

import { type StatusFinding } from "./finding.ts";

/** What is wrong on one worker is often wrong on all. */
const MAX_NAMED = 3;

const MISCONFIGURATIONS = {
  "secret keys": ["WORKER_LACKS_KEY", "It lacks a secret key."],
  clock: ["WORKER_CLOCK_WRONG", "Its clock differs from PostgreSQL's."],
} as const;

/** Finds the workers that lack a secret key or have a wrong clock. */
export async function checkWorkers(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  const found = (await listDeliveryWorkers(database, signal)).flatMap(misconfigurationsOf);
  return Array.from(
    Map.groupBy(found, ({ part }) => part),
    ([check, alike]) => {
      const named = alike.slice(0, MAX_NAMED).map(({ message }) => message);
      const [code, cause] = MISCONFIGURATIONS[check];
      return {
        code,
        status: "problem",
        resource: "",
        check,
        title: "A worker is misconfigured",
        message: `${cause} Affected workers: ${alike.length}.`,
        remedy: alike[0]!.remedy,
        // A worker's name contains its host.
        lastError: named.join(" "),
      };
    },
  );
}

/** Finds that workers run, but none with the maintain role. Nothing else shows that until the disk is full. */
export async function checkMaintainRole(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  if (!(await isMaintainMissing(database, signal))) return [];
  const message =
    "Retention, erasures, rollups and the creation of table partitions have stopped. Start a worker that has the role, or add maintain to WEIR_WORKER_ROLES.";
  return [
    {
      code: "MAINTAIN_ROLE_MISSING",
      status: "problem",
      resource: "",
      title: "No worker has the maintain role",
      message,
    },
  ];
}

/** Finds the faults of processes, and the roles that have a background task that keeps failing, or that is postponed. */
export async function checkFaults(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  const all = await listFaults(database, signal);
  const byRole = (isPostponed: boolean) =>
    Map.groupBy(
      all.filter((each) => each.code === undefined && (each.isPostponed ?? false) === isPostponed),
      ({ role }) => role,
    );
  const problems = Array.from(byRole(false), ([role, faults]): StatusFinding => ({
    code: "TASK_FAILING",
    status: "problem",
    resource: `roles/${role}`,
    check: `${role} role`,
    title: `A task of the ${role} role keeps failing`,
    message: "The workers' log has each failure.",
    lastError: [...new Set(faults.map(({ message }) => message.replace(/\.?$/, ".")))].join(" "),
  }));
  const notes = Array.from(byRole(true), ([role, tasks]): StatusFinding => ({
    code: "TASK_POSTPONED",
    status: "note",
    resource: `roles/${role}`,
    check: `${role} role`,
    title: "Maintenance waits for another transaction",
    message: `A transaction such as a backup is using the tables. Weir tries again every minute, and there is still time. Postponed: ${[...new Set(tasks.map(({ message }) => message))].join(", ")}.`,
  }));
  return [...describeProcessFaults(all), ...describeUnconfirmed(all), ...problems, ...notes];
}

function describeUnconfirmed(reported: readonly Fault[]): StatusFinding[] {
  const faults = reported.filter(({ code }) => code === "RETENTION_UNCONFIRMED");
  if (faults.length === 0) return [];
  return [
    {
      code: "RETENTION_UNCONFIRMED",
      status: "problem",
      resource: "",
      check: "retention",
      title: "A change of the retention needs your consent",
      message: [...new Set(faults.map(({ message }) => message))].join(" "),
      remedy: "If that is a mistake, correct the settings and restart the worker.",
      actions: [
        {
          purpose: "To see what would be removed and confirm it",
          command: weirCommand("retention confirm"),
        },
      ],
    },
  ];
}

type Wording = Pick<StatusFinding, "status" | "title" | "remedy">;

const WORDING: Readonly<Record<ProcessFault["code"], Wording>> = {
  TASK_STUCK: {
    status: "problem",
    title: "A background task is stuck",
    remedy: "Look for a lock or a dependency that does not respond. If there is none, restart the process.",
  },
  AUDIT_LINES_DROPPED: {
    status: "warning",
    title: "A server's log is missing audited changes",
    remedy: "Fix the program that reads the log, and then take a backup.",
  },
};

/** Returns one finding for each kind of fault that a process has reported, or that this process has. */
function describeProcessFaults(reported: readonly Fault[]): StatusFinding[] {
  // This process may be unable to save its own report.
  const all = [...reported, ...listProcessFaults()];
  return Object.entries(WORDING).flatMap(([code, wording]) => {
    const faults = all.filter((fault) => fault.code === code);
    if (faults.length === 0) return [];
    const messages = new Set(faults.map(({ message }) => message));
    const processes = new Set(faults.map(({ process }) => process));
    return {
      ...wording,
      code,
      resource: "",
      check: "processes",
      message: [...messages].join(" "),
      lastError: `Affected processes: ${[...processes].join(", ")}.`,
    };
  });
}

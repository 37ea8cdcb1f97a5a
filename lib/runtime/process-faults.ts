import { hostname } from "node:os";

import { DAY_MS } from "#core/time-units.ts";

import { listStuckLoops } from "./periodic.ts";
import { msSinceAuditLineDropped } from "./stdout.ts";

/** A lost audit line matters until the next backup, and most installations take a backup every day. */
const AUDIT_LOSS_REPORT_MS = DAY_MS;

/** Something that is wrong inside one server or worker process. */
export interface ProcessFault {
  /** The code of its finding in `weir status`. */
  readonly code: "TASK_STUCK" | "AUDIT_LINES_DROPPED";
  /** A sentence without hosts or payloads, because alerts and /readyz show it. */
  readonly message: string;
  /** The host and the process id. */
  readonly process: string;
}

/** The current faults of this process. */
export function listProcessFaults(): ProcessFault[] {
  const name = `${hostname()}/${process.pid}`;
  const faults = listStuckLoops().map((loop): ProcessFault => ({
    code: "TASK_STUCK",
    message: `The task "${loop}" is stuck.`,
    process: name,
  }));
  if (msSinceAuditLineDropped() < AUDIT_LOSS_REPORT_MS) {
    const message = 'Standard output did not accept some "Audited change" lines, which a restore needs.';
    faults.push({ code: "AUDIT_LINES_DROPPED", message, process: name });
  }
  return faults;
}

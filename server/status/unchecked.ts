import { RequestRefusedError } from "#event-log/errors.ts";

import { type Check } from "./checks.ts";
import { type StatusFinding, toReport } from "./finding.ts";
import { STOPPED_AFTER_MS } from "./problem.ts";

/** Makes a check add CHECK_FAILED to its findings once part of it has been {@link Report.unchecked} for a minute. */
export type Escalate = (check: Check) => Check;

/** Runs that are further apart say nothing about the time between them. The alerts run every check twice a minute. */
const MAX_GAP_MS = 2 * STOPPED_AFTER_MS;

/**
 * The minute outlasts a leader change and a short outage. It is counted across all checks with the same name, and never
 * begins for a missing permission.
 */
export function createEscalate(): Escalate {
  const failing = new Map<string, { readonly since: number; readonly lastAt: number }>();
  return (check) => ({
    ...check,
    async run(signal) {
      const report = toReport(await check.run(signal));
      const { unchecked, findings } = report;
      if (unchecked === undefined || unchecked instanceof RequestRefusedError) {
        failing.delete(check.name);
        return report;
      }
      const [now, before] = [performance.now(), failing.get(check.name)];
      const since = before !== undefined && now - before.lastAt <= MAX_GAP_MS ? before.since : now;
      failing.set(check.name, { since, lastAt: now });
      if (now - since < STOPPED_AFTER_MS) return report;
      return { ...report, findings: [...findings, describeFailure(check.name, unchecked.message)] };
    },
  });
}

/** The problem that a check could not be made. */
export function describeFailure(check: string, lastError: string): StatusFinding {
  return {
    code: "CHECK_FAILED",
    status: "problem",
    resource: `checks/${check.replaceAll(" ", "-")}`,
    check,
    title: `${check[0]!.toUpperCase()}${check.slice(1)} could not be checked`,
    message: "Until that is fixed, a problem there goes unnoticed.",
    lastError,
  };
}

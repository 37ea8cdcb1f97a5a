import { StoreUnavailableError } from "#core/store/store.ts";
import { EventLogError } from "#event-log/errors.ts";
import { isDistant } from "#postgres/db/pool.ts";

import { type ServerContext } from "../context.ts";
import { withLikelyCauses } from "../expectations/likely-causes.ts";
import { type Readiness } from "../health/readiness.ts";
import { abortable } from "../http/deadlines.ts";
import { type Check } from "./checks.ts";
import { checkDependencies, checkPrimary, rejectsWrites } from "./dependencies.ts";
import { type StatusFinding, type Judgement, type Report, type Summary, toReport } from "./finding.ts";
import { describeFailure } from "./unchecked.ts";

/** A judgement, and the parts that have no finding. */
export interface Status extends Judgement {
  readonly summaries: readonly Summary[];
}

/** Judges the dependencies, and runs each check unless `whySkip` gives a reason. It rejects only if it is aborted. */
export type Judge = (signal: AbortSignal, whySkip?: (check: Check) => string | undefined) => Promise<Status>;

/** Why a check is skipped while a finding about PostgreSQL names the cause. */
export const NEEDS_POSTGRES = "needs PostgreSQL";

/** One slow check must not hide the others. A distant database gets more time, within the 30 seconds that `weir status` waits. */
const CHECK_TIMEOUT_S = { near: 8, distant: 25 };

type Outcome = Report | { readonly skipped: string } | { readonly failure: string };

/** Creates the one place that judges what needs attention. */
export function createJudge(
  context: ServerContext,
  readiness: () => Readiness,
  checks: readonly Check[],
): Judge {
  return async (signal, whySkip) => {
    const primary = await checkPrimary(context, readiness());
    const dependencies = checkDependencies(context, readiness(), primary);
    const timeoutS = CHECK_TIMEOUT_S[isDistant(context.adminDatabase.loginMs()) ? "distant" : "near"];

    async function attempt(check: Check): Promise<Outcome> {
      const wouldMislead = (check.isProgress || check.needsWrites) && primary.findings.some(rejectsWrites);
      const skipped = !primary.isReadable || wouldMislead ? NEEDS_POSTGRES : whySkip?.(check);
      if (skipped !== undefined) return { skipped };
      const timeout = AbortSignal.timeout(timeoutS * 1_000);
      const limit = AbortSignal.any([signal, timeout]);
      try {
        const report = toReport(await abortable(check.run(limit), limit));
        if (primary.findings.length + dependencies.length === 0) return report;
        // The finding about the outage names the cause.
        return { ...report, findings: report.findings.filter(({ code }) => code !== "CHECK_FAILED") };
      } catch (error) {
        signal.throwIfAborted();
        if (primary.findings.length > 0) return { skipped: NEEDS_POSTGRES };
        const isOutage = error instanceof StoreUnavailableError || error instanceof EventLogError;
        if (isOutage && dependencies.length > 0) return { skipped: "needs an unavailable dependency" };
        return {
          failure: timeout.aborted ? `no result within ${timeoutS} s` : (error as Error).message,
        };
      }
    }

    const outcomes = await Promise.all(checks.map(async (check) => [check, await attempt(check)] as const));
    const { findings, complete, summaries } = collect(outcomes);
    // A finding about the primary stands in for the dependencies that share its trouble.
    const own = primary.findings.length === 0 ? ["postgresql", "dependencies"] : ["postgresql"];
    return {
      findings: new Map([["postgresql", primary.findings], ["dependencies", dependencies], ...findings]),
      complete: new Set([...own, ...complete]),
      summaries,
    };
  };
}

function collect(outcomes: readonly (readonly [Check, Outcome])[]): Status {
  const findings = new Map<string, readonly StatusFinding[]>();
  const complete = new Set(["checks"]);
  const failures: StatusFinding[] = [];
  // The checks of progress share one row.
  const summaries = new Map<string, Summary>([
    ["progress", { part: "progress", detail: "no work has stopped" }],
  ]);
  for (const [{ name, isProgress }, outcome] of outcomes) {
    const part = isProgress ? "progress" : name;
    if ("skipped" in outcome) {
      summaries.set(part, { part, detail: outcome.skipped, skipped: true });
      // A check that was skipped might still fail.
      complete.delete("checks");
      continue;
    }
    if (("failure" in outcome || outcome.findings.length > 0) && !summaries.get(part)?.skipped)
      summaries.delete(part);
    if ("failure" in outcome) failures.push({ ...describeFailure(name, outcome.failure), check: part });
    else {
      findings.set(name, outcome.findings);
      for (const summary of outcome.summaries) summaries.set(summary.part, summary);
      if (outcome.unchecked !== undefined)
        summaries.set(part, {
          part,
          detail: `${name} not checked: ${outcome.unchecked.message}`,
          skipped: true,
        });
      else if (outcome.isComplete !== false) complete.add(name);
    }
  }
  const rejecting = outcomes.flatMap(([, outcome]) =>
    "findings" in outcome ? (outcome.rejectingSources ?? []) : [],
  );
  return {
    findings: withLikelyCauses(findings.set("checks", failures), rejecting),
    complete,
    summaries: [...summaries.values()],
  };
}

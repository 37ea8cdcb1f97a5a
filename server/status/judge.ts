import { eventLogKind } from "#runtime/settings/kafka/connection.ts";

import { type ServerContext } from "../context.ts";
import { type Check } from "./checks.ts";
import { type Finding, type Judgement, type Summary } from "./finding.ts";
import { checkPostgres } from "./postgresql.ts";

/** A judgement, with what else the RPCs return. */
export interface Status extends Judgement {
  readonly summaries: readonly Summary[];
  /** The errors of the checks that could not run. */
  readonly errors: readonly unknown[];
}

/** Runs the checks, or those that `include` selects. */
export type Judge = (signal: AbortSignal, include?: (check: Check) => boolean) => Promise<Status>;

/** Creates the one place that judges what needs attention. */
export function createJudge(context: ServerContext, checks: readonly Check[]): Judge {
  return async (signal, include = () => true) => {
    const causes = await checkPostgres(context.adminDatabase, eventLogKind(context.config));
    const findings = new Map<string, readonly Finding[]>([["postgresql", causes]]);
    const [summaries, errors, failed]: [Summary[], unknown[], Finding[]] = [[], [], []];
    // It stops all work, so the other checks would only name false causes.
    if (causes[0]?.code === "DATABASE_READ_ONLY") return { findings, summaries, errors };
    for (const { name, run } of checks.filter(include)) {
      try {
        const result = await run(signal);
        findings.set(name, Array.isArray(result) ? result : result.findings);
        if (!Array.isArray(result)) summaries.push(...result.summaries);
      } catch (error) {
        signal.throwIfAborted();
        if (causes.length > 0) continue;
        errors.push(error);
        failed.push({
          code: "CHECK_FAILED",
          severity: "problem",
          resource: `checks/${name.replaceAll(" ", "-")}`,
          part: name,
          title: `The ${name} check could not run`,
          detail: "A problem there would go unnoticed.",
          lastError: (error as Error).message,
        });
      }
    }
    return { findings: findings.set("checks", failed), summaries, errors };
  };
}

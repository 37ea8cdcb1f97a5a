import { type ServiceImpl } from "@connectrpc/connect";

import { Severity, type StatusService } from "#gen/weir/admin/v1/status_pb.ts";

import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { type Finding, type Judgement } from "./finding.ts";
import { type Judge } from "./judge.ts";

const SEVERITIES = { problem: Severity.PROBLEM, warning: Severity.WARNING, note: Severity.NOTE } as const;

/** Implements weir.admin.v1.StatusService. */
export function createStatusService(
  judge: Judge,
  withPermit: AdminLimiter,
): ServiceImpl<typeof StatusService> {
  return {
    getStatus: (_request, context) =>
      withPermit(context, async (signal) => {
        const status = await judge(signal);
        const findings = listFindings(status).map((each) => ({
          ...each,
          severity: SEVERITIES[each.severity],
        }));
        return {
          findings: findings.toSorted((a, b) => a.severity - b.severity),
          summaries: [...status.summaries],
        };
      }),
    listProblems: (_request, context) =>
      withPermit(context, async (signal) => {
        const status = await judge(signal, ({ isProgress = false }) => isProgress);
        if (status.errors.length > 0) throw status.errors[0];
        const problems = listFindings(status).map(({ part, title, detail, lastError }) => ({
          part,
          title,
          detail: lastError === undefined ? detail : `${lastError} ${detail}`,
        }));
        return { problems };
      }),
  };
}

function listFindings({ findings }: Judgement): (Finding & { readonly part: string })[] {
  return [...findings].flatMap(([check, found]) =>
    found.map((each) => ({ part: each.resource || check, ...each })),
  );
}

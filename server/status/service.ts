import { create } from "@bufbuild/protobuf";
import { type ServiceImpl } from "@connectrpc/connect";

import {
  type Finding as FindingMessage,
  FindingActionKind,
  FindingSchema,
  FindingSeverity,
  type StatusService,
} from "#gen/weir/admin/v1/status_pb.ts";
import { detailOf } from "#runtime/finding.ts";
import { createSemaphore } from "#runtime/semaphore.ts";

import { callerOf, hasScope } from "../auth/auth.ts";
import { type ServerContext } from "../context.ts";
import { capacityReached, createLimiter } from "../rpc/admin-limiter.ts";
import { fromOptionalMicros } from "../rpc/mappers.ts";
import { type Check } from "./checks.ts";
import { type StatusFinding } from "./finding.ts";
import { type Judge, NEEDS_POSTGRES } from "./judge.ts";

const SEVERITIES = {
  problem: FindingSeverity.PROBLEM,
  warning: FindingSeverity.WARNING,
  note: FindingSeverity.NOTE,
} as const;

/** Implements weir.admin.v1.StatusService. */
export function createStatusService(
  context: ServerContext,
  judge: Judge,
  checks: readonly Check[],
): ServiceImpl<typeof StatusService> {
  const { concurrency, queue, queueWaitMs: waitMs } = context.config.admin;
  // Its own permits, because other admin calls hold all of theirs while PostgreSQL does not respond.
  const withPermit = createLimiter(
    createSemaphore({ concurrency, queue, waitMs }),
    context.schema,
    capacityReached,
  );
  return {
    async getStatus(_request, call) {
      const { unconfirmed } = callerOf(call);
      const whySkip = ({ scope = "admin.read" }: Check): string | undefined => {
        if (unconfirmed) return NEEDS_POSTGRES;
        return hasScope(call, scope) ? undefined : `needs the scope ${scope}`;
      };
      const status = await withPermit(call.signal, () => judge(call.signal, whySkip));
      // The error of a dependency or of a failed check can name Weir's own hosts.
      const showsErrors = (check: string): boolean =>
        hasScope(call, checks.find(({ name }) => name === check)?.scope ?? "admin.read");
      const findings = [...status.findings]
        .flatMap(([check, found]) => withParts(check, showsErrors(check) ? found : found.map(withoutError)))
        .map(toFindingMessage)
        .toSorted((a, b) => a.severity - b.severity);
      // Nothing was checked, so an empty list would mislead.
      if (unconfirmed && findings.length === 0) throw unconfirmed;
      return { findings, summaries: [...status.summaries] };
    },
  };
}

type PartFinding = StatusFinding & { readonly check: string };

function toFindingMessage(finding: PartFinding): FindingMessage {
  const { code, resource, title, check, status, message, remedy, actions = [], lastError = "" } = finding;
  return create(FindingSchema, {
    code,
    resource,
    title,
    lastError,
    part: check,
    severity: SEVERITIES[status],
    since: fromOptionalMicros(finding.since ?? null),
    detail: detailOf(finding),
    explanation: [message, remedy].filter(Boolean).join(" "),
    actions: actions.map(({ kind, ...action }) => ({
      resource,
      ...action,
      kind: FindingActionKind[kind ?? "UNSPECIFIED"],
    })),
  });
}

function withoutError(finding: StatusFinding): StatusFinding {
  return { ...finding, lastError: "" };
}

function withParts(check: string, findings: readonly StatusFinding[]): PartFinding[] {
  return findings.map((each) => ({ check: each.resource || check, ...each }));
}

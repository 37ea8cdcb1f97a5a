import { type DescMethod } from "@bufbuild/protobuf";
import { startEntry } from "#postgres/audit/entries.ts";
import { methodName } from "../rpc/call.ts";
import { type AuditOptions, isAudited } from "./interceptor.ts";

const PERIOD_MS = 60_000;
const MAX_ENTRIES_PER_PERIOD = 1_000;

/**
 * Returns a function that records, in the background, that an audited method was called without its scope. Any token can make
 * such calls, so each principal gets one entry a minute for each method.
 */
export function auditMissingScopes({
  database,
  log,
}: AuditOptions): (method: DescMethod, principal: string) => void {
  const recorded = new Set<string>();
  let periodEnd = 0;
  return (called, principal) => {
    if (!isAudited(called)) return;
    if (performance.now() >= periodEnd) {
      recorded.clear();
      periodEnd = performance.now() + PERIOD_MS;
    }
    const method = methodName(called);
    const key = `${method} ${principal}`;
    if (recorded.has(key) || recorded.size >= MAX_ENTRIES_PER_PERIOD) return;
    recorded.add(key);
    startEntry(
      database,
      { principal, method, resource: "", dryRun: false, detail: {} },
      "SCOPE_MISSING",
    ).catch((error: unknown) => log.warn("Could not record a call that lacked its scope", { method, error }));
  };
}

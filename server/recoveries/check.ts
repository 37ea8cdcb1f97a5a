import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listHaltedCatchUps, type RecoveryView } from "#postgres/recoveries/store.ts";

import { type Finding, type Report } from "../status/finding.ts";
import { formatTime, STOPPED_AFTER_MS } from "../status/problem.ts";

const MAX_LISTED = 20;

/** Finds the operator's subscriptions that lack past events, because their catch-up is stuck or was stopped. */
export async function checkCatchUps(
  database: Database,
  signal: AbortSignal,
  maxListed: number = MAX_LISTED,
): Promise<Report> {
  const halted = await listHaltedCatchUps(database, STOPPED_AFTER_MS, maxListed + 1, signal);
  return {
    findings: halted.slice(0, maxListed).map(toFinding),
    isComplete: halted.length <= maxListed,
    summaries: [],
  };
}

function toFinding({ subscriptionId: id, state, since, updatedAt, endedAt, error }: RecoveryView): Finding {
  const resource = formatSubscriptionName(id);
  if (state === "RUNNING")
    return {
      code: "CATCH_UP_STUCK",
      severity: "problem",
      resource,
      title: `Subscription ${id}: its catch-up is stuck`,
      since: updatedAt,
      detail: `It has made no progress since ${formatTime(updatedAt)}. An ordered subscription sends nothing meanwhile. To see why, run: weir deliveries recoveries ${id}`,
      ...(error !== null && { lastError: error }),
    };
  return {
    code: "CATCH_UP_STOPPED",
    severity: "warning",
    resource,
    title: `Subscription ${id}: its catch-up was stopped in the last day`,
    since: endedAt ?? undefined,
    detail: `The past events that it had not queued are not delivered. If their order matters, create the subscription again. Otherwise run: weir deliveries recover ${id} --mode missing --since ${formatTime(since)}`,
  };
}

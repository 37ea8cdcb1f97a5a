import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listHaltedCatchUps, type RecoveryView } from "#postgres/recoveries/store.ts";

import { type StatusFinding, type Report } from "../status/finding.ts";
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

function toFinding({
  subscriptionId: id,
  state,
  since,
  updatedAt,
  endedAt,
  error,
}: RecoveryView): StatusFinding {
  const resource = formatSubscriptionName(id);
  if (state === "RUNNING")
    return {
      code: "CATCH_UP_STUCK",
      status: "problem",
      resource,
      title: `Subscription ${id}: its catch-up is stuck`,
      since: updatedAt,
      message: `It has made no progress since ${formatTime(updatedAt)}. An ordered subscription sends nothing meanwhile.`,
      actions: [
        { purpose: "To see why", command: `weir deliveries recoveries ${id}`, kind: "VIEW_RECOVERIES" },
      ],
      ...(error !== null && { lastError: error }),
    };
  return {
    code: "CATCH_UP_STOPPED",
    status: "warning",
    resource,
    title: `Subscription ${id}: its catch-up was stopped in the last day`,
    since: endedAt ?? undefined,
    message: "The past events that it had not queued are not delivered.",
    remedy: "If their order matters, create the subscription again.",
    actions: [
      {
        purpose: `Otherwise, to create the missing deliveries since ${formatTime(since)}`,
        command: `weir deliveries recover ${id} --mode missing --since ${formatTime(since)}`,
        kind: "RECOVER",
      },
    ],
  };
}

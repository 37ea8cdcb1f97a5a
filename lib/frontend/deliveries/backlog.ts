import { type WeirDeliveryClient } from "#sdk/deliveries.ts";
import {
  type Recovery,
  RecoveryMode,
  RecoveryState,
  type RetryWaitingDeliveriesResponse,
} from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "#sdk/rpc/error.ts";
import { shellWord } from "../shell.ts";

// What the CLI and the console both say about a backlog, and do before they cancel one.

type Clients = Pick<WeirDeliveryClient, "subscriptions" | "deliveries">;

/** The response to a dry run of a recovery or a cancellation. */
export interface RecoveryPlan {
  readonly recovery?: Recovery | undefined;
  readonly truncated: boolean;
  /** Holds the call that starts it to this plan. */
  readonly planToken: string;
}

/** What to tell a user who has changed a filter, followed by {@link cancelUnmatchedCommand}. */
export const BACKLOG_STAYS =
  "The backlog stays, because a filter applies only to new events. If the new filter excludes some waiting or scheduled deliveries and you want to cancel those, run:";

/** Why to pause a subscription before a cancellation. */
export const WHY_PAUSE = "The subscription goes on sending what is not cancelled, including new events.";

/** What to say of a cancellation that could not reach the event log. Tenants read it too. */
export const CANCELLATION_INCOMPLETE =
  "The cancellation has started, but is incomplete: events that are still being processed can be delivered. Pause the deliveries, and repeat the cancellation before you resume them.";

/** Why the undo of a time range can queue fewer deliveries than were cancelled. */
export const UNDO_SKIPS =
  "An undo skips events that the subscription's filter no longer matches. To get those back, widen that filter first.";

/** Whether an active subscription's deliveries wait, because its circuit is open or its endpoint is throttling. Resuming it ends the wait. */
export function isBackingOff({ condition }: Subscription): boolean {
  return condition?.code === "CIRCUIT_OPEN" || condition?.code === "THROTTLED";
}

/** Says how many retries were brought forward, whether more are left, and why they are not sent yet. */
export function describeRetried({
  count,
  truncated,
  waitingFor,
}: Omit<RetryWaitingDeliveriesResponse, "$typeName">): string {
  return [
    count === 0
      ? "No retry had to be brought forward. Any retry that was already due is still in the queue."
      : `Retries brought forward: ${count.toLocaleString("en-US")}.`,
    truncated && "That is the limit for one call. Repeat it for the rest.",
    waitingFor,
  ]
    .filter(Boolean)
    .join(" ");
}

/** The number of deliveries that are in the backlog or scheduled. If it is capped, there are more. */
export function countUnfinished({ health }: Pick<Subscription, "health">): {
  count: bigint;
  isCapped: boolean;
} {
  const { backlog = 0n, scheduled = 0n, backlogCapped = false, scheduledCapped = false } = health ?? {};
  return { count: backlog + scheduled, isCapped: backlogCapped || scheduledCapped };
}

/** Whether a subscription may have unfinished deliveries that a new filter does not match. */
export function mayLeaveUnmatched(before: Pick<Subscription, "filter" | "health">, filter: string): boolean {
  return countUnfinished(before).count > 0n && ![before.filter.trim(), ""].includes(filter.trim());
}

/** The command, for a POSIX shell, that cancels a subscription's unfinished deliveries that a filter does not match. */
export function cancelUnmatchedCommand(name: string, filter: string): string {
  return `weir deliveries cancel ${shellWord(name)} --filter ${shellWord(`NOT (${filter.trim()})`)}`;
}

/** How many deliveries a recovery has queued or cancelled or, for a dry run, would. */
export function countOf(recovery: Recovery | undefined): bigint {
  const { retried = 0n, created = 0n, mayRepeat = 0n, cancelled = 0n } = recovery?.counts ?? {};
  return retried + created + mayRepeat + cancelled;
}

/** Whether a plan is certain to change nothing. */
export function isEmpty({ recovery, truncated }: RecoveryPlan): boolean {
  return !truncated && !recovery?.hasUnstoredEvents && !recovery?.incomplete && countOf(recovery) === 0n;
}

/** A subscription's running recovery, if it has one. No cancellation can start beside it. */
export async function findRunningRecovery(
  { deliveries }: Clients,
  subscription: string,
): Promise<Recovery | undefined> {
  const { recoveries } = await deliveries.listRecoveries({ parent: subscription, pageSize: 1 });
  return recoveries.find(({ state }) => state === RecoveryState.RUNNING);
}

/** What stopping a cancellation means. */
export const STOPPING_SENDS = "What a stopped cancellation has not cancelled yet is sent.";

/** What stopping a catch-up means. */
export const STOPPING_LEAVES_GAP =
  "Stopping a catch-up leaves a gap: the past events that it has not queued yet are not delivered. A backfill can send them later, but not in order.";

/** What to know before stopping a running recovery in order to cancel. Empty unless it is a catch-up, or a cancellation too. */
export function warnOfStopping({ mode, catchUp }: Recovery): string {
  if (catchUp) return STOPPING_LEAVES_GAP;
  return mode === RecoveryMode.CANCEL
    ? `${STOPPING_SENDS} To cancel both selections, pause the subscription, and either wait or join the filters as (A) OR (B).`
    : "";
}

/**
 * Pauses the subscription if asked to, and then stops its running recovery, unless that has ended meanwhile.
 *
 * @param report is told of each change as it is made, in a sentence.
 */
export async function prepareCancellation(
  { subscriptions, deliveries }: Clients,
  name: string,
  { pauses, running }: { readonly pauses: boolean; readonly running: Recovery | undefined },
  report?: (change: string) => void,
): Promise<void> {
  if (pauses) {
    await subscriptions.pauseSubscription({ name });
    report?.(`Paused ${name}.`);
  }
  if (running === undefined) return;
  try {
    const { recovery } = await deliveries.cancelRecovery({ name: running.name });
    report?.(`Stopped ${running.name}.${running.mode === RecoveryMode.CANCEL ? ` ${STOPPING_SENDS}` : ""}`);
    for (const warning of recovery!.warnings) report?.(warning);
  } catch (error) {
    if (weirErrorOf(error)?.reason !== "RECOVERY_ENDED") throw error;
  }
}

import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type RecoveryRange } from "#postgres/recoveries/store.ts";
import { type UndoEffects } from "#postgres/recoveries/undo-effects.ts";

/** Says what a cancellation leaves out. A tenant learns nothing about the log, which holds everyone's events. */
export function warnOfCancellation(
  { logEnds }: RecoveryRange,
  unstored: bigint,
  isOperator: boolean,
): string[] {
  if (!isOperator) return [];
  return [
    !logEnds &&
      "The event log cannot be reached, so this covers only stored events, and some may be sent meanwhile. Pause the subscription, and cancel again before you resume it.",
    unstored > 0n &&
      `Accepted events that are not stored yet: ${count(unstored)}. They are not counted here, but those that match are cancelled too.`,
    "Events that still wait in an outbox are not covered. If there are any, pause the subscription, and cancel again once they are published.",
  ].filter((warning) => warning !== false);
}

/** Says what an undo cannot put right. */
export function warnOfUndo({ tooOld, overtaken, isTruncated }: UndoEffects): string[] {
  return [
    overtaken > 0 &&
      `${isTruncated ? "At least " : ""}${count(overtaken)} of these will arrive out of order, because a later event with the same key has already been sent.`,
    overtaken === 0 &&
      isTruncated &&
      "Some of these may arrive out of order, because many later events have already been sent.",
    tooOld > 0 &&
      `${count(tooOld)} of these will fail as EXPIRED because of the maximum age. To send them anyway, retry the failed deliveries afterwards.`,
  ].filter((warning) => warning !== false);
}

/** Points from a recovery to the command for deliveries that have not failed yet. */
export function warnOfWaitingRetries(id: string): string {
  return `Some deliveries still wait for a retry, and a recovery leaves those alone. To make them due, press "Retry now" on the subscription's page, or run: weir subscriptions retry-now ${formatSubscriptionName(id)}`;
}

/** What a plan says if it queues past events of an ordered subscription. */
export const BACKFILL_OUT_OF_ORDER =
  "These join the end of the queue, so they arrive after any later event of their key that is queued or was sent. To get past events in order, create a new subscription with a start time (weir subscriptions create --ordered --since).";

/** What a catch-up says once it was stopped. */
export const CATCH_UP_GAP =
  "This leaves a gap: the past events that were not queued yet are not delivered, and new events go on without them. A backfill can send them after the new ones. If their order matters, delete the subscription and create it again.";

function count(value: number | bigint): string {
  return value.toLocaleString("en-US");
}

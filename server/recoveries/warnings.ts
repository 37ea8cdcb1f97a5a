import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { isExpectation } from "#core/subscriptions/subscription.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { mayExpireBehindDelay } from "#postgres/deliveries/behind-delay.ts";
import { type RecoveryRange } from "#postgres/recoveries/store.ts";
import { findUndoEffects } from "#postgres/recoveries/undo-effects.ts";
import { readRetentionCutoff, type Selection, selectionOf } from "#postgres/retention/cutoffs.ts";
import { type LockedQueue, type SubscriptionRow } from "#postgres/subscriptions/queue.ts";

/** What a dry run has found. */
export interface Planned {
  /** It has found something, or has stopped early. */
  readonly mayChange: boolean;
  /** It may send delivered events again. */
  readonly mayResend: boolean;
  /** The earliest event time among its deliveries. */
  readonly oldest: bigint;
  /** For an undo, the ids of its deliveries. */
  readonly undone: readonly bigint[];
}

/** Says which events a recovery or cancellation would send out of order, let expire, or put out of reach. */
export async function warnOfPlan(
  db: Database,
  subscription: SubscriptionRow,
  { mode, since, selection, filter }: RecoveryRange,
  { mayChange, mayResend, oldest, undone }: Planned,
): Promise<string[]> {
  if (mode === "UNDO_CANCEL") return undone.length === 0 ? [] : warnOfUndo(db, subscription, undone);
  const events = selectionOf(subscription.tenant ?? undefined, subscription.filter, filter);
  if (mode === "CANCEL")
    return [
      ...(subscription.destination.kind === "follow-up" ? [CANCELS_UNCHECKED] : []),
      ...(await warnOfLosingEvents(db, oldest, events)),
    ];
  const isBackfill = mode !== "FAILED" && !selection;
  const warnings = isBackfill ? await warnOfShortHistory(db, since, events) : [];
  // A tenant reads this in the portal, and has no runbook.
  if (mayResend && subscription.tenant === null && !isExpectation(subscription.destination))
    warnings.push(INBOX_SKIPS);
  if (!subscription.ordered || !mayChange) return warnings;
  warnings.push(isBackfill ? BACKFILL_OUT_OF_ORDER : OUT_OF_ORDER);
  // Even if nothing is scheduled yet, an event can be stored before the recovery has queued its deliveries.
  const isDelayLonger = (subscription.delayMs ?? 0) > (subscription.retry.maxAgeMs ?? Infinity);
  if (isDelayLonger || (await mayExpireBehindDelay(db.pool, subscription, { newDelayMs: 0 })))
    warnings.push(EXPIRES_BEHIND_DELAY);
  return warnings;
}

/** Says if retention may soon remove the events of cancelled deliveries. `oldest` is the earliest of their times. */
export async function warnOfLosingEvents(db: Database, oldest: bigint, events: Selection): Promise<string[]> {
  return oldest < (await readRetentionCutoff(db, Date.now() + DAY_MS, events)) ? [CANNOT_UNDO] : [];
}

/** Says if retention may have removed some of the events from an event time on. */
export async function warnOfShortHistory(db: Database, since: bigint, events: Selection): Promise<string[]> {
  // Retention removes whole UTC days.
  const cutoff = await readRetentionCutoff(db, Math.floor(Date.now() / DAY_MS) * DAY_MS, events);
  if (since >= cutoff) return [];
  const day = new Date(Number(cutoff / 1_000n)).toISOString().slice(0, 10);
  return [`This starts further back than events are kept, so events from before ${day} may be missing.`];
}

/** Says if a delivery that was just retried, or another of its key, will expire while it waits for its turn. */
export async function warnOfRetry({ tx, subscription }: LockedQueue, id: bigint): Promise<string[]> {
  return (await mayExpireBehindDelay(tx, subscription, { queued: id })) ? [EXPIRES_BEHIND_DELAY] : [];
}

/** Says what a cancellation leaves out. A tenant learns nothing about the log, which holds everyone's events. */
export function warnOfCancellation(
  { logEnds, followsRecovery }: RecoveryRange,
  unstored: bigint,
  isOperator: boolean,
): string[] {
  if (!isOperator) return [];
  return [
    !logEnds && "The event log cannot be reached, so this covers only stored events.",
    unstored > 0n &&
      `Accepted events that are not stored yet: ${count(unstored)}. They are not counted here, but those that match are cancelled too.`,
    followsRecovery === true && COVERS_RUNNING_RECOVERY,
    "Events that still wait in an outbox are not covered. If there are any, pause the subscription, and cancel again once they are published.",
  ].filter((warning) => warning !== false);
}

/** Says what an undo cannot put right. */
async function warnOfUndo(
  db: Database,
  subscription: SubscriptionRow,
  undone: readonly bigint[],
): Promise<string[]> {
  const { tooOld, overtaken, isTruncated, isRacing } = await findUndoEffects(db.pool, subscription, undone);
  const behind = { newDelayMs: subscription.delayMs ?? 0, queued: "all", undone } as const;
  return [
    overtaken > 0 &&
      `${isTruncated ? "At least " : ""}${count(overtaken)} of these will arrive out of order, because a later event with the same key has already been sent.`,
    overtaken === 0 &&
      (isTruncated || (isRacing && subscription.state === "ACTIVE")) &&
      "Some of these may arrive out of order, because a later event with the same key may have been sent by the time the undo starts.",
    tooOld > 0 &&
      `${count(tooOld)} of these will fail as EXPIRED because of the maximum age. To send them anyway, retry the failed deliveries afterwards.`,
    (await mayExpireBehindDelay(db.pool, subscription, behind)) && EXPIRES_BEHIND_DELAY,
  ].filter((warning) => warning !== false);
}

/** Points from a recovery to the command for deliveries that have not failed yet. */
export function warnOfWaitingRetries(id: string): string {
  return `Some deliveries still wait for a retry, and a recovery leaves those alone. To make them due, press "Retry now" on the subscription's page, or run: weir subscriptions retry-now ${formatSubscriptionName(id)}`;
}

/** What a retry says if it queues a finished delivery of an ordered subscription again. */
export const RETRY_OUT_OF_ORDER =
  "It has joined the end of the queue, so it arrives after any later event of its key that is queued or was sent.";

const OUT_OF_ORDER =
  "These join the end of the queue, so they arrive after any later event of their key that is queued or was sent.";

const BACKFILL_OUT_OF_ORDER = `${OUT_OF_ORDER} To get past events in order, create a new subscription with a start time (weir subscriptions create --ordered --since).`;

const INBOX_SKIPS =
  "A receiver with an inbox skips the events that it has marked as handled, and they count as delivered again. To have them handled again, first delete their marks. See docs/operating/runbook.md#a-handler-did-the-wrong-thing.";

const CANCELS_UNCHECKED =
  "This also cancels deliveries whose deadline is still to come, and nothing then checks their events. To dismiss only the overdue ones, use weir deliveries cancel --overdue.";

const CANNOT_UNDO =
  "This affects events that are past their retention, or will be within a day. Once their deliveries are cancelled, nothing keeps them, so an undo may not bring them back.";

/** What a command says if it lets a delivery wait behind a scheduled one for longer than the maximum age. */
export const EXPIRES_BEHIND_DELAY =
  "Some deliveries can fail as EXPIRED without an attempt, because they wait for a scheduled delivery of their key for longer than the maximum age. To avoid that, raise or remove the maximum age until the scheduled deliveries have been sent.";

const COVERS_RUNNING_RECOVERY =
  "A recovery is running. The matching deliveries that it queues until the cancellation starts are not counted here, but are cancelled too.";

/** What a catch-up says once it was stopped. */
export const CATCH_UP_GAP =
  "This leaves a gap: the past events that were not queued yet are not delivered, and new events go on without them. A backfill can send them after the new ones. If their order matters, delete the subscription and create it again.";

function count(value: number | bigint): string {
  return value.toLocaleString("en-US");
}

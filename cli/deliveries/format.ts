import {
  type Attempt,
  AttemptOutcome,
  type Delivery,
  DeliveryState,
  type Recovery,
  RecoveryMode,
  RecoveryState,
} from "../../sdk/deliveries.ts";
import { followUpStateOf } from "../../lib/frontend/deliveries/expectations.ts";
import { describeLeaseholder, describeSelection } from "../../lib/frontend/deliveries/summary.ts";
import { formatDuration } from "../command/duration.ts";
import { formatCount, plural } from "../output/progress.ts";
import { excerpt, type Field, fields, nameOf, table, time } from "../command/layout.ts";
import { adviceOn } from "./advice.ts";

/** Formats deliveries as a table whose names can be pasted into other commands. */
export function describeDeliveries(deliveries: readonly Delivery[]): string {
  if (deliveries.length > 0 && deliveries.every(({ deadlineTime }) => deadlineTime))
    return table(
      ["DELIVERY ", "STATE ", "DEADLINE ", "TYPE ", "EVENT "],
      deliveries.map((each) => [
        each.name,
        stateOf(each),
        time(each.deadlineTime),
        excerpt(each.eventType),
        each.event,
      ]),
      "",
    );
  const rows = deliveries.map((each) => [
    each.name,
    stateOf(each),
    String(each.attemptCount),
    time(each.createTime),
    each.leased ? "with a consumer" : time(each.scheduleTime ?? each.nextAttemptTime),
    excerpt(lastResultOf(each)),
    excerpt(each.eventType),
    each.event,
  ]);
  return table(
    ["DELIVERY ", "STATE ", "ATTEMPTS", "CREATED ", "NEXT ATTEMPT ", "LAST RESULT ", "TYPE ", "EVENT "],
    rows,
    "No deliveries.",
  );
}

/** Formats a delivery with its attempts, and advice unless it was received. */
export function describeDelivery(delivery: Delivery): string {
  const { deadlineTime } = delivery;
  const summary = fields([
    ["Delivery", delivery.name],
    ["Event", delivery.event],
    ["Type", delivery.eventType],
    ["State", stateOf(delivery)],
    ["Webhook id", !deadlineTime && delivery.webhookId],
    ["Created", time(delivery.createTime)],
    timingOf(delivery),
    ["Postponed", delivery.postponeCount > 0 && plural(delivery.postponeCount, "time")],
    ["Finished", time(delivery.endTime)],
  ]);
  const advice = adviceOn(delivery).join("\n");
  if (deadlineTime) return summary + (advice && `\n${advice}\n`);
  return `${summary}\n${advice && `${advice}\n\n`}${describeAttempts(delivery.attempts)}`;
}

function timingOf({ deadlineTime, scheduleTime, leased, nextAttemptTime }: Delivery): Field {
  if (deadlineTime) return ["Deadline", time(deadlineTime)];
  if (scheduleTime) return ["Scheduled for", time(scheduleTime)];
  return [leased ? "Leased until" : "Next attempt", time(nextAttemptTime)];
}

/** Formats attempts as a table. */
export function describeAttempts(attempts: readonly Attempt[]): string {
  const showsConsumer = attempts.some((attempt) => describeLeaseholder(attempt) !== "");
  const rows = attempts.map((attempt) => [
    time(attempt.time),
    nameOf(AttemptOutcome, attempt.outcome) +
      (attempt.probe ? " (probe)" : "") +
      (attempt.skipped ? " (skipped by the inbox)" : ""),
    attempt.httpStatus === 0 ? "" : String(attempt.httpStatus),
    formatDuration(attempt.duration),
    ...(showsConsumer ? [describeLeaseholder(attempt)] : []),
    attempt.textRemoved
      ? "(no longer kept)"
      : excerpt(
          attempt.location ? `Location: ${attempt.location}` : attempt.error || attempt.responsePreview,
        ),
  ]);
  return table(
    [
      "ATTEMPT ",
      "OUTCOME ",
      "STATUS",
      "TOOK",
      ...(showsConsumer ? ["PULLED BY "] : []),
      "RESPONSE OR ERROR ",
    ],
    rows,
    "No attempts yet.",
  );
}

/** Formats recoveries as a table. */
export function describeRecoveries(recoveries: readonly Recovery[]): string {
  const rows = recoveries.map((each) => [
    each.name,
    nameOf(RecoveryState, each.state),
    modeOf(each),
    formatCount(queuedBy(each)),
    formatCount(Number(each.counts?.cancelled ?? 0)),
    time(each.startTime),
    time(each.endTime),
    rangeOf(each),
    excerpt(each.filter),
    excerpt(each.error || each.waitingFor),
  ]);
  return table(
    [
      "RECOVERY ",
      "STATE ",
      "MODE ",
      "QUEUED",
      "CANCELLED",
      "STARTED ",
      "ENDED ",
      "RANGE ",
      "FILTER ",
      "ERROR OR WAIT ",
    ],
    rows,
    "No recoveries.",
  );
}

/** Formats a recovery, or the plan of one. */
export function describeRecovery(recovery: Recovery): string {
  const { counts, dryRun, mode } = recovery;
  const count = (value = 0n): string => formatCount(Number(value));
  const isAll = mode === RecoveryMode.ALL;
  const retried =
    count(counts?.retried) + (isAll ? `, of which ${count(counts?.replayed)} had been delivered` : "");
  const creates = (isAll && !recovery.selection) || mode === RecoveryMode.MISSING;
  const cancels = mode === RecoveryMode.CANCEL;
  const progress: Field[] = [
    [dryRun ? "To retry" : "Retried", mode !== RecoveryMode.MISSING && !cancels && retried],
    [dryRun ? "To cancel" : "Cancelled so far", cancels && count(counts?.cancelled)],
    [dryRun ? "To create" : "Created", creates && count(counts?.created)],
    ["May repeat", creates && `${count(counts?.mayRepeat)} more, whose delivery records may have expired`],
  ];
  return fields([
    ["Recovery", recovery.name],
    ["Subscription", recovery.subscription],
    ["State", !dryRun && nameOf(RecoveryState, recovery.state)],
    ["Mode", modeOf(recovery)],
    ["Selection", recovery.selection && describeSelection(recovery.selection, time)],
    ["Filter", recovery.filter],
    ["Since", time(recovery.since)],
    ["Undoes", recovery.cancellation],
    [mode === RecoveryMode.UNDO_CANCEL ? "Cancelled since" : "Failed since", time(recovery.failedSince)],
    ["Until", time(recovery.until)],
    ...progress,
    ["Waiting", recovery.waitingFor],
    ["Error", recovery.error],
  ]);
}

/** The status of the last attempt, or else its error. */
function lastResultOf({ lastAttempt }: Delivery): string {
  if (lastAttempt?.skipped) return "skipped by the inbox";
  return lastAttempt?.httpStatus ? String(lastAttempt.httpStatus) : (lastAttempt?.error ?? "");
}

function modeOf({ mode, catchUp }: Recovery): string {
  return catchUp ? "catch-up" : nameOf(RecoveryMode, mode);
}

function rangeOf({ mode, since, failedSince, until, selection, cancellation }: Recovery): string {
  if (cancellation) return `cancelled by ${cancellation}`;
  const ended = mode === RecoveryMode.UNDO_CANCEL ? "cancelled" : "failed";
  const start = failedSince ?? since;
  const bounds = (start ? ` since ${time(start)}` : "") + (until ? ` until ${time(until)}` : "");
  if (selection) return describeSelection(selection, time) + (bounds && `, events${bounds}`);
  return (failedSince ? ended : "events") + (bounds || " of any time");
}

function queuedBy({ counts }: Recovery): number {
  return counts === undefined ? 0 : Number(counts.retried + counts.created + counts.mayRepeat);
}

function stateOf(delivery: Delivery): string {
  const { state, failureReason, scheduleTime } = delivery;
  const followUp = followUpStateOf(delivery);
  if (followUp) return followUp;
  const name = nameOf(DeliveryState, state);
  if (scheduleTime && failureReason === "") return `${name} (scheduled)`;
  return failureReason === "" || failureReason === name.toUpperCase() ? name : `${name} (${failureReason})`;
}

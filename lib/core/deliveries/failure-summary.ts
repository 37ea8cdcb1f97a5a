import { WEIR_SOURCE } from "../own-events.ts";
import { HOUR_MS } from "../time-units.ts";
import {
  type Attempt,
  describeFailure,
  type FailureReason,
  type Transition,
  withoutReceiverText,
} from "./delivery.ts";

/** Failed deliveries are reported after this long, so that the report counts the rest of a burst too. */
export const REPORT_DELAY_MS = 1_000;
/** The least time between two reports of a subscription's failed deliveries. */
export const REPORT_INTERVAL_MS: number = HOUR_MS;

interface Update {
  readonly delivery: { readonly id: bigint; readonly source: string };
  readonly transition: Transition;
  readonly attempt?: Attempt | undefined;
  readonly isUserEvent?: boolean;
}

/** What some updates of one subscription's deliveries add to its failures. */
export interface FailureSummary {
  /** The last attempt that failed. */
  readonly attempt: Attempt | undefined;
  /** How many failed deliveries are to be reported. */
  readonly count: number;
  /** Why the last of those failed. It becomes part of an event, so it never quotes the receiver. */
  readonly reason: string | undefined;
}

const REASONS: Readonly<Partial<Record<FailureReason, string>>> = {
  EXPIRED: "The delivery waited too long, and expired.",
  EVENT_REMOVED: "The event is no longer stored.",
};

/**
 * Whether an update's event may be one of Weir's own. A user can send an event with Weir's source too, but it
 * counts as the user's only if the caller has checked its principal and set `isUserEvent`.
 */
export function mayBeOwnEvent({ delivery, isUserEvent }: Update): boolean {
  return delivery.source === WEIR_SOURCE && isUserEvent !== true;
}

/**
 * Returns undefined if no attempt failed and there is nothing to report. The failed deliveries of Weir's own events are
 * not reported: a report is such an event, so reports would never end.
 *
 * @param changed the deliveries that the updates changed. The other updates are repeats, or came too late.
 */
export function summarizeFailures(
  updates: readonly Update[],
  changed: ReadonlySet<bigint>,
  isPull: boolean,
): FailureSummary | undefined {
  const attempt = updates.findLast((each) => each.attempt && each.attempt.outcome !== "SUCCEEDED")?.attempt;
  const failed = updates.filter(
    (each) => each.transition.state === "FAILED" && changed.has(each.delivery.id) && !mayBeOwnEvent(each),
  );
  const last = failed.at(-1);
  if (attempt === undefined && last === undefined) return undefined;
  const reason = last?.attempt
    ? describeFailure(withoutReceiverText(last.attempt, isPull))
    : last && REASONS[last.transition.failureReason!];
  return { attempt, count: failed.length, reason };
}

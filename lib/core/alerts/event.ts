import { type CloudEvent } from "../event.ts";
import { ownEvent } from "../own-events.ts";
import { type Announcement, subjectOf } from "./state.ts";

/** An announcement that waits to be published. */
export interface ProblemNotice extends Announcement {
  readonly id: string;
  /** Its resource is a paused subscription, so "resolved" does not mean repaired. */
  readonly isPaused?: boolean;
}

/** The names of the subscriptions that carry alerts. */
export const ALERT_SUBSCRIPTION: RegExp = /^subscriptions\/alerts(-|$)/;

/** What the test event of such a subscription adds to its data, so that a template for alerts makes a valid request of it. */
export const TEST_ALERT = {
  code: "TEST",
  title: "This is a test of Weir's alerts",
  detail: "No action is needed.",
  action: "trigger",
  // The test should reach whoever a problem would.
  alertLevel: "error",
} as const;

/** The `weir.problem.*` event for an announcement that was made at `timeMs`, in milliseconds since 1970. */
export function toProblemEvent({ id, kind, finding, isPaused }: ProblemNotice, timeMs: number): CloudEvent {
  const detail = isPaused
    ? "The subscription has been paused. Its deliveries wait, and the problem may return when it is resumed."
    : "Weir no longer finds this problem.";
  // In a chat, the old advice would read like a new call to act.
  const data = kind === "opened" ? finding : { ...finding, detail };
  return ownEvent(
    { id, type: `weir.problem.${kind}`, subject: subjectOf(finding) },
    timeMs,
    // A template has no conditions, so it could not turn the type and severity into the words that PagerDuty needs.
    {
      ...data,
      action: kind === "opened" ? "trigger" : "resolve",
      alertLevel: finding.severity === "FINDING_SEVERITY_WARNING" ? "warning" : "error",
    },
  );
}

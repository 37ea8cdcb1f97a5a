/** The `code` of weir.v1.SubscriptionCondition. */
export type ConditionCode =
  | "DISABLED"
  | "PAUSED"
  | "PAUSED_WITH_FAILURES"
  | "CREDENTIALS_MISSING"
  | "NO_CONSUMER"
  | "NOT_PULLED"
  | "NOT_PULLED_WITH_FAILURES"
  | "CIRCUIT_OPEN"
  | "THROTTLED"
  | "HANDLER_FAILING"
  | "RETRYING"
  | "FAILING"
  | "RECENT_FAILURES"
  | "SLOW"
  | "OVERDUE"
  | "KEY_BLOCKED"
  | "FALLING_BEHIND"
  | "LATE"
  | "SILENT"
  | "CATCHING_UP"
  | "AWAITING_CANCELLATION"
  | "HEALTHY";

/** What a condition means. Tenants read its words too. */
export interface Condition {
  readonly severity: "ok" | "note" | "warning" | "problem";
  readonly title: string;
  readonly detail: string;
}

const NOT_PULLED =
  "Deliveries are due, and nobody pulls them. Start the consumer, or pause the subscription.";
const FAILED = "Deliveries failed in the last 24 hours. They are sent again only on request.";

/** The conditions of a subscription. lib/postgres/subscriptions/condition.ts decides which one holds. */
export const CONDITIONS: Readonly<Record<ConditionCode, Condition>> = {
  DISABLED: define("problem", "Disabled", "Nothing is sent until it is resumed."),
  PAUSED: define("note", "Paused", ""),
  PAUSED_WITH_FAILURES: define("note", "Paused, recent failures", FAILED),
  CREDENTIALS_MISSING: define(
    "problem",
    "Credentials missing",
    "The destination's origin changed. Enter the credentials again.",
  ),
  NO_CONSUMER: define(
    "problem",
    "No consumer",
    "Its consumer has crashed or cannot reach Weir, and deliveries are due. Start the consumer, or pause the subscription.",
  ),
  NOT_PULLED: define("warning", "Not pulled", NOT_PULLED),
  NOT_PULLED_WITH_FAILURES: define("problem", "Not pulled, with failures", NOT_PULLED),
  CIRCUIT_OPEN: define(
    "problem",
    "Circuit open",
    "The endpoint keeps failing. Few requests are sent until one succeeds.",
  ),
  THROTTLED: define("problem", "Throttled", "The endpoint has asked Weir to wait."),
  HANDLER_FAILING: define("problem", "Handler failing", "The consumer fails or times out. Read its log."),
  RETRYING: define(
    "problem",
    "Retrying",
    "Requests to the endpoint fail. Deliveries wait for their next attempt.",
  ),
  FAILING: define(
    "problem",
    "Failing",
    "The latest request to the endpoint failed. Fix that first. Failed deliveries are sent again only on request.",
  ),
  RECENT_FAILURES: define("problem", "Recent failures", FAILED),
  SLOW: define("problem", "Slow", "The endpoint gets fewer requests until it responds faster."),
  OVERDUE: define("warning", "Overdue", ""),
  KEY_BLOCKED: define(
    "warning",
    "Key blocked",
    "Deliveries wait behind an earlier delivery with the same key, which is being retried.",
  ),
  FALLING_BEHIND: define(
    "warning",
    "Falling behind",
    "The receiver does not keep up. Make it faster, or let it handle more at once.",
  ),
  LATE: define("warning", "Late", ""),
  SILENT: define("warning", "Silent", ""),
  CATCHING_UP: define(
    "note",
    "Catching up",
    "The events from its start time on are being queued. If it is ordered, nothing is sent until then.",
  ),
  AWAITING_CANCELLATION: define(
    "note",
    "Awaiting cancellation",
    "A cancellation is still running or being undone. The affected deliveries wait until that has finished.",
  ),
  HEALTHY: define("ok", "Active", ""),
};

function define(severity: Condition["severity"], title: string, detail: string): Condition {
  return { severity, title, detail };
}

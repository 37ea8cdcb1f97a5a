import { type Leaseholder } from "../subscriptions/consumer.ts";
import { maxRetries, type RetrySchedule } from "../subscriptions/subscription.ts";

export const DELIVERY_STATES = [
  "PENDING",
  "RETRYING",
  "DELIVERED",
  "FAILED",
  "CANCELLED",
  "COALESCED",
] as const;

export type DeliveryState = (typeof DELIVERY_STATES)[number];

/** Why a delivery failed or was cancelled. */
export type FailureReason =
  | "REJECTED"
  | "RETRIES_EXHAUSTED"
  | "EXPIRED"
  | "EVENT_REMOVED"
  | "EVENT_ERASED"
  | "CANCELLED"
  | "SUBSCRIPTION_DELETED"
  | "TYPE_NOT_PUBLIC";

/** How a delivery ended that did not succeed. */
export type Outcome = FailureReason | "COALESCED";

/** The state that goes with each outcome. A new one needs a migration that adds it to the type delivery.outcome. */
export const OUTCOME_STATES: Readonly<Record<Outcome, "FAILED" | "CANCELLED" | "COALESCED">> = {
  REJECTED: "FAILED",
  RETRIES_EXHAUSTED: "FAILED",
  EXPIRED: "FAILED",
  EVENT_REMOVED: "FAILED",
  EVENT_ERASED: "CANCELLED",
  CANCELLED: "CANCELLED",
  SUBSCRIPTION_DELETED: "CANCELLED",
  TYPE_NOT_PUBLIC: "CANCELLED",
  COALESCED: "COALESCED",
};

/** How a delivery ends when its event is erased. */
export const EVENT_ERASED = { state: "CANCELLED", failureReason: "EVENT_ERASED" } as const;

/** How a tenant's delivery ends when its event's type is no longer public. */
export const TYPE_NOT_PUBLIC = { state: "CANCELLED", failureReason: "TYPE_NOT_PUBLIC" } as const;

/** How a delivery ends when a caller cancels it. */
export const CANCELLED = { state: "CANCELLED", failureReason: "CANCELLED" } as const;

/** How a delivery ends when it has waited too long. */
export const EXPIRED = { state: "FAILED", failureReason: "EXPIRED" } as const;

/** See AttemptOutcome in proto/weir/v1/delivery.proto. */
export type AttemptOutcome = "SUCCEEDED" | "RETRYABLE" | "REJECTED" | "THROTTLED" | "GONE";

/** One webhook request or pull lease, after it ended. */
export interface Attempt extends Leaseholder {
  /** When it began, in microseconds since 1970. It identifies the attempt within its delivery. */
  readonly time: bigint;
  readonly durationMs: number;
  readonly outcome: AttemptOutcome;
  readonly httpStatus?: number | undefined;
  readonly responsePreview?: string | undefined;
  /** The target of a redirect. */
  readonly location?: string | undefined;
  readonly error?: string | undefined;
  /** It was sent to test an open circuit. */
  readonly probe: boolean;
  /** It had a response, location or error, which was removed to save space. */
  readonly textRemoved?: boolean;
  /** No handler ran, because the consumer's inbox had already handled the event. */
  readonly skipped?: boolean;
}

/** The parts of an unfinished delivery that decide what follows an attempt. */
export interface DeliveryProgress {
  readonly state: DeliveryState;
  readonly attemptCount: number;
  /** The attempt count when the delivery was last queued. A manual retry starts the schedule again. */
  readonly scheduleStart: number;
}

/** The next state of a delivery. */
export interface Transition {
  readonly state: DeliveryState;
  readonly attemptCount: number;
  readonly failureReason?: FailureReason | undefined;
  /** The time until the next attempt. Absent if the delivery is finished. */
  readonly delayMs?: number | undefined;
}

/** How a delivery ends without an attempt. */
export type Ending = Pick<Transition, "failureReason"> & {
  readonly state: "FAILED" | "CANCELLED" | "COALESCED";
};

const JITTER = 0.1;

/** Whether the schedule allows no retry after a delivery's next attempt. */
export function isLastAttempt(
  { attemptCount, scheduleStart }: DeliveryProgress,
  schedule: RetrySchedule,
): boolean {
  return attemptCount - scheduleStart >= maxRetries(schedule);
}

/**
 * Decides what follows an attempt. Throttled attempts, a 410 and failed probes say something about the endpoint rather
 * than the event, so they use up no attempt.
 *
 * @param retryAfterMs the least time until the next attempt, from a Retry-After header.
 * @param random returns a number in [0, 1), for jitter.
 */
export function afterAttempt(
  progress: DeliveryProgress,
  { outcome, probe }: Pick<Attempt, "outcome" | "probe">,
  schedule: RetrySchedule,
  retryAfterMs = 0,
  random: () => number = Math.random,
): Transition {
  const { state, attemptCount: used, scheduleStart } = progress;
  const attemptCount = used + 1;
  if (outcome === "SUCCEEDED") return { state: "DELIVERED", attemptCount };
  if (outcome === "REJECTED") return { state: "FAILED", attemptCount, failureReason: "REJECTED" };
  if (outcome === "GONE") return { state, attemptCount: used, delayMs: 0 };
  if (outcome === "THROTTLED" || probe)
    return { state: "RETRYING", attemptCount: used, delayMs: retryAfterMs };
  if (isLastAttempt(progress, schedule))
    return { state: "FAILED", attemptCount, failureReason: "RETRIES_EXHAUSTED" };
  const scheduled = schedule.delaysMs[used - scheduleStart] ?? schedule.delaysMs.at(-1) ?? 0;
  const jittered = Math.round(scheduled * (1 + JITTER * (2 * random() - 1)));
  return { state: "RETRYING", attemptCount, delayMs: Math.max(jittered, retryAfterMs) };
}

/** Replaces the delay of a transition, as a nack may. A finished delivery stays finished. */
export function withDelay(transition: Transition, delayMs: number | undefined): Transition {
  return delayMs === undefined || transition.delayMs === undefined ? transition : { ...transition, delayMs };
}

/** The longest that a pull client can keep a released delivery from being handed out, short of postponing it. */
export const MAX_BACKOFF_MS = 300_000;

/** The error of an attempt whose pull lease ran out. */
export const LEASE_EXPIRED = "The lease expired without an acknowledgement.";

/** What {@link withoutReceiverText} puts in place of a pull client's error. */
export const HIDDEN_CLIENT_ERROR = "The client reported an error.";

/** Removes from an attempt what the receiver wrote, which can echo the payload. A webhook's errors are Weir's own. */
export function withoutReceiverText<T extends Pick<Attempt, "error">>(attempt: T, isPull: boolean): T {
  const isClientError = isPull && attempt.error !== undefined && attempt.error !== LEASE_EXPIRED;
  const error = isClientError ? HIDDEN_CLIENT_ERROR : attempt.error;
  return { ...attempt, responsePreview: undefined, location: undefined, error };
}

/** Why an attempt failed, in words. It never quotes the response's body. */
export function describeFailure({ error, httpStatus }: Pick<Attempt, "error" | "httpStatus">): string {
  if (error) return error;
  return httpStatus === undefined ? "The client gave no reason." : `The endpoint returned ${httpStatus}.`;
}

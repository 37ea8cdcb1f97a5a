import { type StoredEvent } from "../event.ts";
import { tenantOf } from "../tenants/tenant.ts";
import { type Ending, EVENT_ERASED, EXPIRED, type Transition, TYPE_NOT_PUBLIC } from "./delivery.ts";

// Decides whether a delivery may be attempted, for webhooks and pulls alike.

/** A subscription's maximum age, and the time at which it is applied. */
export interface AgeLimit {
  readonly maxAgeMs: number | undefined;
  /** In milliseconds since 1970, by PostgreSQL's clock, so that all processes agree. */
  readonly now: number;
}

/** When a delivery joined the queue, and when its event was stored, in microseconds since 1970. They differ once it is retried. */
export interface QueueTimes {
  readonly queuedAt: bigint;
  readonly storedAt: bigint;
}

/** A delivery whose turn has come. */
export interface Candidate extends QueueTimes {
  /** Undefined if the event is gone. */
  readonly stored: StoredEvent | undefined;
  /** When its age starts, in milliseconds since 1970. */
  readonly ageFrom: number;
  /** Its time is still to come, as when the persist worker has just created it with a delay. */
  readonly isEarly: boolean;
  /** For a tenant's delivery, the tenant and the event type for which it was created. */
  readonly owner:
    | { readonly tenant: string; readonly type: string | null; readonly isPublic: boolean }
    | undefined;
}

/** Whether a delivery must wait for its subscription's running cancellation, undo or catch-up. */
export type MustWait = (delivery: QueueTimes, stored: StoredEvent) => boolean;

/**
 * Says whether a delivery may be attempted now, must wait, or ends without an attempt. A due delivery that must wait stays at
 * the front of its queue, in the way of others. So a rule that holds one back for long must make it due later, as a delay does.
 */
export function checkEligibility(
  delivery: Candidate,
  limit: AgeLimit,
  mustWait?: MustWait,
): "attempt" | "wait" | Ending {
  const { stored, owner } = delivery;
  if (owner?.isPublic === false) return TYPE_NOT_PUBLIC;
  // Once an event has expired, its source, id and time can be stored again, for another tenant or with a private type.
  if (
    stored === undefined ||
    (owner && (tenantOf(stored.event) !== owner.tenant || stored.event.type !== owner.type))
  )
    return { state: "FAILED", failureReason: "EVENT_REMOVED" };
  if (stored.eraseTime !== undefined) return EVENT_ERASED;
  if (delivery.isEarly || mustWait?.(delivery, stored)) return "wait";
  return isTooOld(delivery, limit) ? EXPIRED : "attempt";
}

/** Whether a delivery has passed the maximum age at a time. */
export function isTooOld({ ageFrom }: Pick<Candidate, "ageFrom">, { maxAgeMs, now }: AgeLimit): boolean {
  return maxAgeMs !== undefined && now - ageFrom > maxAgeMs;
}

/**
 * Turns a retry into an expiry if the delivery is too old. An ordered one expires already if it would be too old at its retry,
 * because the later events of its key would expire while they wait for it.
 */
export function expireLateRetry(
  delivery: Pick<Candidate, "ageFrom"> & { readonly orderKey: bigint | null },
  next: Transition,
  { maxAgeMs, now }: AgeLimit,
): Transition {
  if (next.delayMs === undefined) return next;
  const isLate = isTooOld(delivery, { maxAgeMs, now: delivery.orderKey === null ? now : now + next.delayMs });
  return isLate ? { ...EXPIRED, attemptCount: next.attemptCount } : next;
}

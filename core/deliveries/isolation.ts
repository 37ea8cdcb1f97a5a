import { type RetryPolicy } from "../subscriptions/subscription.ts";
import { afterAttempt, type DeliveryProgress, type Transition } from "./delivery.ts";

// When a pull client crashes, all its leases expire, and Weir cannot tell whether one of the events was the cause. Most
// crashes have other causes, so the deliveries are first retried together. If they expire again, they are isolated: handed
// out one at a time, so that only the one that causes the crash fails.

/**
 * How far a delivery is suspected of crashing clients. Each expired lease takes it a step further in this list, and an attempt
 * that ends in any other way clears it. The first two apply only to a delivery that is leased in a run of its order key.
 */
export type Suspicion = "IN_RUN" | "RUN_EXPIRED" | "SUSPECTED" | "ISOLATED";

/** Weir cannot make a client process a delivery alone, and one that crashes it must still fail in the end. */
export const MAX_EXTRA_ATTEMPTS = 3;

/** A pull lease that has run out. */
export interface ExpiredLease extends DeliveryProgress {
  readonly suspicion: Suspicion | null;
  /** The time from its end to that of the first other lease that overlapped it, or Infinity if there is none. */
  readonly nextExpiryMs: number;
}

/** Decides what follows an expired lease, for a subscription whose leases last `leaseMs`. */
export function afterExpiry(
  lease: ExpiredLease,
  retry: Pick<RetryPolicy, "delaysMs">,
  leaseMs: number,
): { readonly transition: Transition; readonly suspicion?: Suspicion } {
  const scheduled = afterAttempt(lease, { outcome: "RETRYABLE", probe: false }, retry);
  const atOnce: Transition = { state: "RETRYING", attemptCount: scheduled.attemptCount, delayMs: 0 };
  const isIsolated = lease.suspicion === "ISOLATED";
  // A busy subscription always has other leases, but live clients extend theirs before half the time is up.
  const isAmongOthers = lease.nextExpiryMs < (isIsolated ? leaseMs / 2 : Infinity);
  if (scheduled.state === "FAILED") {
    const extraAttempts = lease.attemptCount - lease.scheduleStart - retry.delaysMs.length;
    const isSpared = isAmongOthers && (!isIsolated || extraAttempts < MAX_EXTRA_ATTEMPTS);
    return isSpared ? { transition: atOnce, suspicion: "ISOLATED" } : { transition: scheduled };
  }
  if (isIsolated || !isAmongOthers) return { transition: scheduled, suspicion: "ISOLATED" };
  return { transition: atOnce, suspicion: lease.suspicion === "SUSPECTED" ? "ISOLATED" : "SUSPECTED" };
}

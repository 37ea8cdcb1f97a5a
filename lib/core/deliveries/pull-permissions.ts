import { type PullDestination, type RetryPolicy } from "../subscriptions/subscription.ts";
import { hasLimits } from "./pull-limits.ts";

// The one rule of which shortcuts a pull subscription allows. Each saves round trips, and is allowed only where it changes
// nothing that the subscription's settings promise.

/** What the rule needs to know of a subscription. */
export interface PullSettings {
  readonly ordered: boolean;
  readonly tenant: string | null;
  readonly retry: Pick<RetryPolicy, "maxAgeMs">;
  readonly destination: PullDestination;
}

/** What the clients of a pull subscription may do. */
export interface PullPermissions {
  /** Hold deliveries that they cannot begin at once, which includes runs of one order key. */
  readonly mayPrefetch: boolean;
  /** Keep acknowledgements for a moment, to send several in one call. */
  readonly mayDelayAcks: boolean;
  /** Get new deliveries from the transaction that stores their events, without a pull. */
  readonly mayHandOver: boolean;
}

/** A frozen consumer never reports that its long poll has failed, so a handover can delay an event by one lease. */
const MAX_HANDOVER_LEASE_MS = 60_000;

/**
 * Decides what the clients of a subscription may do.
 *
 * @param hasIsolated the client gets an isolated delivery, for whose acknowledgement the next such delivery waits.
 */
export function permissionsOf(
  { ordered, tenant, retry, destination }: PullSettings,
  hasIsolated = false,
): PullPermissions {
  // While a delivery waits in a client, it could become too old, or be superseded by a later event. Under a limit, those
  // that had waited there would begin in a burst, and would keep idle consumers from working.
  const mayPrefetch = retry.maxAgeMs === undefined && !destination.coalesce && !hasLimits(destination);
  // The persist worker does not read the queue, so it cannot keep an order or take turns.
  const needsRead = ordered || destination.fairBy !== undefined;
  // Only a pull is charged to a tenant's budget.
  const isCharged = tenant !== null;
  return {
    mayPrefetch,
    mayDelayAcks: mayPrefetch && !ordered && !hasIsolated,
    mayHandOver: mayPrefetch && !needsRead && !isCharged && destination.leaseMs <= MAX_HANDOVER_LEASE_MS,
  };
}

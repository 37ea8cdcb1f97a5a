import { type Subscription } from "../gen/weir/v1/subscription_pb.ts";

// How the CLI and the console notice a server that would silently ignore a new subscription's delay or start time.

/** What to tell the user then. */
export const TIMES_NEED_UPGRADE = "A delay or a start time needs Weir 0.7 or newer. Upgrade the server.";

/** The part of a CreateSubscriptionRequest that Weir 0.6 ignores. */
export interface RequestedTimes {
  readonly subscription: { readonly delay?: unknown };
  readonly startTime?: unknown;
}

/** Whether the result of a creation's dry run lacks the delay or the start time. */
export function ignoresTimes(
  { subscription, startTime }: RequestedTimes,
  { delay, health }: Subscription,
): boolean {
  return Boolean((subscription.delay && !delay) || (startTime && !health?.catchUp));
}

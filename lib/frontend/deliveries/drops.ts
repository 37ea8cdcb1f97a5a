import {
  describeDropCount,
  type DropCount,
  MAX_COUNTED_DROPS,
  NO_DROP_LIMIT,
} from "#core/deliveries/drop-limit.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { countUnfinished } from "./backlog.ts";

export { describeDropCount, type DropCount, NO_DROP_LIMIT };

/** A count that a user was shown. A subscription's health has it as a bigint. */
export interface ShownCount {
  readonly count: number | bigint;
  readonly isCapped: boolean;
}

/** The limit that holds a call to the plan that a user has confirmed. A plan with too many to count has no limit. */
export function dropLimitOf({ count, isCapped }: ShownCount): number {
  return isCapped || count > MAX_COUNTED_DROPS ? NO_DROP_LIMIT : Number(count);
}

/** What deleting a subscription drops: its unfinished deliveries, and the failed ones, which can then no longer be retried. */
export function countDroppedByDeletion(subscription: Pick<Subscription, "health">): ShownCount {
  const unfinished = countUnfinished(subscription);
  const { failed = 0n, failedCapped = false } = subscription.health ?? {};
  return { count: unfinished.count + failed, isCapped: unfinished.isCapped || failedCapped };
}

/** What to tell a user who is about to lower a subscription's maximum age. */
export function describeExpired(expired: DropCount): string {
  return `The lower maximum age makes ${describeDropCount(expired)} fail as EXPIRED.`;
}

import { create } from "@bufbuild/protobuf";
import { trendOf } from "#core/deliveries/trend.ts";
import { isExpectation } from "#core/subscriptions/subscription.ts";
import { type BacklogTrend, BacklogTrendSchema } from "#gen/weir/v1/subscription_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readBacklogRates } from "#postgres/subscriptions/rates.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";
import { toDuration } from "../rpc/mappers.ts";

/** Measures how a subscription's backlog moves. Returns undefined if it has none, or if that cannot be known. */
export async function readTrend(
  database: Database,
  { subscription: { key, destination, state }, backlog, isBacklogCapped }: SubscriptionView,
  signal: AbortSignal,
): Promise<BacklogTrend | undefined> {
  // Nothing counts the deliveries that coalescing or a follow-up removes.
  const isUncounted = isExpectation(destination) || (destination.kind === "pull" && destination.coalesce);
  if (backlog === 0 || isUncounted) return undefined;
  const measured = await readBacklogRates(database, key, signal);
  if (measured === undefined) return undefined;
  const { hasWork, ...rates } = measured;
  // The last minute's rate does not go on during a pause, or if all that is left waits for a retry.
  const goesOn = state === "ACTIVE" && hasWork === true;
  const { timeLeftMs, ...trend } = trendOf(backlog, rates, isBacklogCapped);
  return create(BacklogTrendSchema, {
    ...trend,
    timeLeft: timeLeftMs === undefined || !goesOn ? undefined : toDuration(timeLeftMs),
  });
}

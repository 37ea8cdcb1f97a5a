import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { readPages } from "../command/subcommand.ts";

type Query = Parameters<WeirDeliveryClient["subscriptions"]["listSubscriptions"]>[0];

/** Returns the subscriptions that match a query: all of them, or up to `limit`. */
export function listSubscriptions(
  client: WeirDeliveryClient,
  query: Pick<Query, "parent" | "query" | "state" | "failing" | "includeExpectations"> = {},
  limit: number = Infinity,
): Promise<{ readonly items: readonly Subscription[]; readonly hasMore: boolean }> {
  return readPages(limit, async (page) => {
    const { subscriptions, nextPageToken } = await client.subscriptions.listSubscriptions({
      ...query,
      ...page,
    });
    return [subscriptions, nextPageToken];
  });
}

import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { readPages } from "../command/subcommand.ts";

/** Returns every subscription. Weir limits how many there can be. */
export async function listSubscriptions(client: WeirDeliveryClient): Promise<readonly Subscription[]> {
  const { items } = await readPages(Infinity, async (page) => {
    const { subscriptions, nextPageToken } = await client.subscriptions.listSubscriptions(page);
    return [subscriptions, nextPageToken];
  });
  return items;
}

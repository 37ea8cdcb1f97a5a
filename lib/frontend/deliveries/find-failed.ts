import { type WeirDeliveryClient } from "#sdk/deliveries.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

// For the CLI and the console. Other systems call a failed delivery a dead letter, so users look for it among those.

const PARENTS = ["subscriptions/-", "tenants/-/subscriptions/-"];
const PAGE_SIZE = 200;

/** The name of a failed delivery, if there is one. The operator's own come before those of tenants. */
export async function findFailedDelivery({
  deliveries,
}: Pick<WeirDeliveryClient, "deliveries">): Promise<string | undefined> {
  for (const parent of PARENTS) {
    const page = await deliveries.listDeliveries({ parent, state: DeliveryState.FAILED, pageSize: 1 });
    if (page.deliveries[0] !== undefined) return page.deliveries[0].name;
  }
  return undefined;
}

/**
 * The names of the subscriptions that have failed deliveries, the operator's own first. It reads a limited number of
 * subscriptions and deliveries, so there may be more unless `isComplete`.
 */
export async function listFailedSubscriptions({
  subscriptions,
  deliveries,
}: Pick<WeirDeliveryClient, "subscriptions" | "deliveries">): Promise<{
  names: string[];
  isComplete: boolean;
}> {
  const names = new Set<string>();
  let isComplete = true;
  for (const parent of PARENTS) {
    const latest = await deliveries.listDeliveries({
      parent,
      state: DeliveryState.FAILED,
      pageSize: PAGE_SIZE,
    });
    for (const { name } of latest.deliveries) names.add(name.slice(0, name.lastIndexOf("/deliveries/")));
    if (latest.nextPageToken === "") continue;
    // One subscription's failures can fill that page.
    const owner = parent.replace(/\/?subscriptions\/-$/, "");
    const page = await subscriptions.listSubscriptions({ parent: owner, pageSize: PAGE_SIZE });
    for (const { name, health } of page.subscriptions) if (health?.failed) names.add(name);
    isComplete &&= page.nextPageToken === "";
  }
  return { names: [...names], isComplete };
}

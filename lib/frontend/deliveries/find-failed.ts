import { type WeirDeliveryClient } from "#sdk/deliveries.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

// For the CLI and the console. Other systems call a failed delivery a dead letter, so users look for it among those.

/** The name of a failed delivery, if there is one. The operator's own come before those of tenants. */
export async function findFailedDelivery({
  deliveries,
}: Pick<WeirDeliveryClient, "deliveries">): Promise<string | undefined> {
  for (const parent of ["subscriptions/-", "tenants/-/subscriptions/-"]) {
    const page = await deliveries.listDeliveries({ parent, state: DeliveryState.FAILED, pageSize: 1 });
    if (page.deliveries[0] !== undefined) return page.deliveries[0].name;
  }
  return undefined;
}

import { type DropCount } from "#core/deliveries/drop-limit.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { type WeirEventTypeClient } from "#sdk/event-types.ts";
import { plural } from "../amounts.ts";

/** Asks how many deliveries making a type private would cancel. Returns undefined if the server does not say. */
export async function countCancelled(
  eventTypes: WeirEventTypeClient["eventTypes"],
  name: string,
): Promise<DropCount | undefined> {
  const request = {
    eventType: { name, public: false },
    updateMask: { paths: ["public"] },
    validateOnly: true,
  };
  const response = await eventTypes.updateEventType(request).catch(() => undefined);
  if (response?.cancelledDeliveries === undefined) return undefined;
  return { count: response.cancelledDeliveries, isCapped: response.cancelledDeliveriesCapped };
}

/**
 * Says what it means for tenants that a type becomes public or private.
 *
 * @param receivers the tenants' subscriptions that can match the type, or undefined if they could not be listed.
 */
export function describeVisibilityChange(
  isPublic: boolean,
  receivers: readonly Pick<Subscription, "name">[] | undefined,
  cancelled: DropCount | undefined,
): string {
  const access = isPublic
    ? "The type becomes public, so each tenant can read its own events of this type, including those that are already stored."
    : "The type becomes private, so tenants can no longer read its events.";
  const loss = isPublic ? "" : describeLoss(cancelled);
  // A subscription keeps its unfinished deliveries when its filter changes.
  if (receivers?.length === 0) return `${access} No tenant subscribes to it.${cancelled?.count ? loss : ""}`;
  const tenants = new Set(receivers?.map(({ name }) => name.split("/")[1]));
  const who = receivers
    ? `${plural(receivers.length, "subscription")} of ${plural(tenants.size, "tenant")}`
    : "Each tenant's subscription that matches it";
  const verb = `${isPublic ? "start" : "stop"}${(receivers?.length ?? 1) === 1 ? "s" : ""}`;
  return `${access} ${who} ${verb} getting it.${loss}`;
}

function describeLoss(cancelled: DropCount | undefined): string {
  const rule = " Tenants' unfinished deliveries of this type are cancelled, and the tenants are not told.";
  if (cancelled === undefined) return rule;
  const { count, isCapped } = cancelled;
  return `${rule} At the moment, that is ${isCapped ? "more than " : ""}${plural(count, "delivery", "deliveries")}.`;
}

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { plural } from "../amounts.ts";

/**
 * Says what it means for tenants that a type becomes public or private.
 *
 * @param receivers the tenants' subscriptions that can match the type, or undefined if they could not be listed.
 */
export function describeVisibilityChange(
  isPublic: boolean,
  receivers: readonly Pick<Subscription, "name">[] | undefined,
): string {
  const access = isPublic
    ? "The type becomes public, so each tenant can read its own events of this type, including those that are already stored."
    : "The type becomes private, so tenants can no longer read its events.";
  if (receivers?.length === 0) return `${access} No tenant subscribes to it.`;
  const tenants = new Set(receivers?.map(({ name }) => name.split("/")[1]));
  const who = receivers
    ? `${plural(receivers.length, "subscription")} of ${plural(tenants.size, "tenant")}`
    : "Each tenant's subscription that matches it";
  const verb = `${isPublic ? "start" : "stop"}${(receivers?.length ?? 1) === 1 ? "s" : ""}`;
  const loss = isPublic
    ? ""
    : " Tenants' unfinished deliveries of this type are cancelled, and the tenants are not told.";
  return `${access} ${who} ${verb} getting it.${loss}`;
}

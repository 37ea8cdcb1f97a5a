import { createWeirDeliveryClient, toApiJson, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { createHandle, type Handle, type SubcommandContext } from "../command/subcommand.ts";

// What the subcommands of `weir subscriptions` and `weir deliveries` have in common.

/** What a subcommand runs with. */
export type Context<Options = object> = SubcommandContext<WeirDeliveryClient, Options>;

/** Defines a subcommand that calls the subscription and delivery services. */
export const handle: Handle<WeirDeliveryClient> = createHandle(createWeirDeliveryClient, toApiJson);

export const READ_SCOPE = "the scope subscriptions.read";
export const WRITE_SCOPE = "the scope subscriptions.write";
/** For calls that can expose more events. */
export const EXPOSE_SCOPES = "the scopes subscriptions.write and events.read";

/** Returns the resource name for a subscription's id or name. */
export function subscriptionName(idOrName: string): string {
  return idOrName.includes("/") ? idOrName : `subscriptions/${idOrName}`;
}

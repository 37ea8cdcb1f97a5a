import { Code, type ConnectError } from "@connectrpc/connect";
import { type Reason } from "#core/reason.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Subscription } from "#core/subscriptions/subscription.ts";
import { toConnectError } from "../rpc/errors.ts";

export function subscriptionNotFound(id: string): ConnectError {
  const message = `${formatSubscriptionName(id)} does not exist. List the subscriptions to see their names.`;
  return toConnectError({ code: Code.NotFound, reason: "SUBSCRIPTION_NOT_FOUND", message });
}

/** Returns what was found for a subscription, or throws SUBSCRIPTION_NOT_FOUND. */
export function found<T>(value: T | undefined, { id }: { readonly id: string }): T {
  if (value === undefined) throw subscriptionNotFound(id);
  return value;
}

/** The error for a method that needs the other kind of destination. */
export function wrongDestination(id: string, needed: "webhook" | "pull"): ConnectError {
  const message = `This method needs a ${needed} subscription, and ${formatSubscriptionName(id)} is not one.`;
  return failedPrecondition("WRONG_DESTINATION", message);
}

/** Throws WRONG_DESTINATION if a subscription only watches for silence. */
export function requireDeliveries({ id, destination }: Subscription): void {
  if (destination.kind !== "none") return;
  const message = `${formatSubscriptionName(id)} only watches for silence, so it has no deliveries.`;
  throw failedPrecondition("WRONG_DESTINATION", message);
}

export function failedPrecondition(reason: Reason, message: string): ConnectError {
  return toConnectError({ code: Code.FailedPrecondition, reason, message });
}

import { ALERT_SUBSCRIPTION } from "#core/alerts/event.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";

/** The filter of `weir alerts add`. Anyone who may publish can use these types, but only Weir has this principal. */
export const ALERT_FILTER = 'type = "weir.problem.*" AND principal = "weir:system"';

/** Whether /statusz notices if the subscription with this name fails. */
export function isWatchedReceiver(name: string): boolean {
  return ALERT_SUBSCRIPTION.test(name);
}

/** Whether a subscription carries Weir's alerts, going by its id or by the filter of `weir alerts add`. */
export function isAlertReceiver({ name, filter }: Pick<Subscription, "name" | "filter">): boolean {
  return isWatchedReceiver(name) || (name.startsWith("subscriptions/") && filter.includes(ALERT_FILTER));
}

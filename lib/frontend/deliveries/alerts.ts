import { ALERT_SUBSCRIPTION } from "#core/alerts/event.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { namesOwnEvents, WEIR_SOURCE } from "#core/own-events.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { mayMatchType } from "../event-types/may-match.ts";

const ALERT_TYPES = ["weir.problem.opened", "weir.problem.resolved"];

/** The filter of `weir alerts add`. Anyone who may publish can use these types, but only Weir has this principal. */
export const ALERT_FILTER = 'type = "weir.problem.*" AND principal = "weir:system"';

/** Whether /statusz notices if the subscription with this name fails. */
export function isWatchedReceiver(name: string): boolean {
  return ALERT_SUBSCRIPTION.test(name);
}

/** Whether a subscription carries Weir's alerts, going by its id or by what its filter asks for. */
export function isAlertReceiver({ name, filter }: Pick<Subscription, "name" | "filter">): boolean {
  return isWatchedReceiver(name) || (name.startsWith("subscriptions/") && asksForAlerts(filter));
}

/** A filter that merely lets alerts through, such as an empty one, does not ask for them. */
function asksForAlerts(filter: string): boolean {
  const parsed = parseStoredFilter(filter);
  // A newer server can have a syntax that this version does not know.
  if (!parsed.ok) return filter.includes("weir.problem.");
  return (
    namesOwnEvents(parsed.value) && ALERT_TYPES.some((type) => mayMatchType(filter, type, [WEIR_SOURCE]))
  );
}

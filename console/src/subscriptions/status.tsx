import { CircuitState, Lane, type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { formatCount, toMs } from "../lib/format.ts";
import { Badge, type Tone } from "../ui/feedback.tsx";
import { destinationOf } from "./destinations/kinds.ts";

/** A subscription's most pressing condition. The tone is "danger" if its endpoint is failing, or deliveries have failed. */
export function statusOf(subscription: Subscription): { label: string; tone: Tone } {
  const { state, health } = subscription;
  if (state === SubscriptionState.DISABLED) return { label: "Disabled", tone: "danger" };
  if (destinationOf(subscription).missingCredentials !== "")
    return { label: "Needs credentials", tone: "danger" };
  if (state === SubscriptionState.PAUSED) return { label: "Paused", tone: "warning" };
  if (health?.circuit === CircuitState.OPEN) return { label: "Circuit open", tone: "danger" };
  if (health?.circuit === CircuitState.HALF_OPEN) return { label: "Recovering", tone: "warning" };
  if (health?.failingSince !== undefined) return { label: failingLabel(subscription), tone: "danger" };
  if (hasRecentFailures(health)) return { label: "Some failed", tone: "danger" };
  if (health?.lane === Lane.SLOW) return { label: "Slow", tone: "warning" };
  return { label: "Active", tone: "success" };
}

/** What to call a subscription whose attempts fail. It is only retrying for as long as no delivery has failed for good. */
export function failingLabel({ health }: Subscription): string {
  return health?.failed ? "Failing" : "Retrying";
}

/** Whether a delivery failed in the last day and was not retried, as for `failing` in ListSubscriptionsRequest. */
export function hasRecentFailures(health: Subscription["health"]): boolean {
  return health?.lastFailureTime !== undefined && Date.now() - toMs(health.lastFailureTime) < 86_400_000;
}

/** A subscription's status. */
export function StatusBadge({ subscription }: { readonly subscription: Subscription }) {
  const { label, tone } = statusOf(subscription);
  return <Badge tone={tone}>{label}</Badge>;
}

/** The number of unfinished deliveries, with a plus sign if counting stopped at a limit. */
export function formatBacklog({ health }: Subscription): string {
  return `${formatCount(health?.backlog ?? 0)}${health?.backlogCapped ? "+" : ""}`;
}

/** The number of failed deliveries, likewise. */
export function formatFailed({ health }: Subscription): string {
  return `${formatCount(health?.failed ?? 0)}${health?.failedCapped ? "+" : ""}`;
}

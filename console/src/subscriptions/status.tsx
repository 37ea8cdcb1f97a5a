import { type ReactNode } from "react";

import { ConditionSeverity, type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { countDroppedByDeletion } from "#frontend/deliveries/drops.ts";
import { formatCount } from "../lib/format.ts";
import { Badge, Notice, type Tone } from "../ui/feedback.tsx";
import { Time, WithLocalTimes } from "../ui/time.tsx";

const TONES: Readonly<Partial<Record<ConditionSeverity, Tone>>> = {
  [ConditionSeverity.OK]: "success",
  [ConditionSeverity.NOTE]: "warning",
  [ConditionSeverity.WARNING]: "warning",
  [ConditionSeverity.PROBLEM]: "danger",
};

/** How to show a subscription's condition. */
export function statusOf({ condition }: Subscription): { label: string; tone: Tone } {
  return { label: condition!.title, tone: TONES[condition!.severity] ?? "neutral" };
}

interface ConditionNoticeProps {
  readonly subscription: Subscription;
  readonly action?: ReactNode;
  readonly children: ReactNode;
}

/** Explains an active subscription's condition, unless there is nothing to say. */
export function ConditionNotice({ subscription, action, children }: ConditionNoticeProps) {
  const { condition, health } = subscription;
  if (!condition?.detail || health === undefined) return null;
  const { failingSince, lastError, holdTime, nextProbeTime } = health;
  return (
    <Notice tone={statusOf(subscription).tone} action={action}>
      {failingSince && condition.code !== "RECENT_FAILURES" && (
        <strong>
          Every delivery attempt has failed since <Time value={failingSince} />.{" "}
        </strong>
      )}
      <WithLocalTimes>{condition.detail}</WithLocalTimes>{" "}
      {(failingSince || health.failed > 0n) && lastError && `Last error: ${lastError.replace(/\.?$/, ".")} `}
      {holdTime && (
        <>
          Nothing is sent before <Time value={holdTime} />.{" "}
        </>
      )}
      {!holdTime && nextProbeTime && (
        <>
          Nothing is retried before <Time value={nextProbeTime} />.{" "}
        </>
      )}
      {children}
    </Notice>
  );
}

/** A subscription's status. */
export function StatusBadge({ subscription }: { readonly subscription: Subscription }) {
  const { label, tone } = statusOf(subscription);
  return <Badge tone={tone}>{label}</Badge>;
}

/** The number of deliveries in the backlog, with a plus sign if counting stopped at a limit. */
export function formatBacklog({ health }: Subscription): string {
  return `${formatCount(health?.backlog ?? 0)}${health?.backlogCapped ? "+" : ""}`;
}

/** The number of late deliveries, likewise. */
export function formatLate({ health }: Subscription): string {
  return `${formatCount(health?.late ?? 0)}${health?.lateCapped ? "+" : ""}`;
}

/** The number of failed deliveries, likewise. */
export function formatFailed({ health }: Subscription): string {
  return `${formatCount(health?.failed ?? 0)}${health?.failedCapped ? "+" : ""}`;
}

/** The number of scheduled deliveries, likewise. */
export function formatScheduled({ health }: Subscription): string {
  return `${formatCount(health?.scheduled ?? 0)}${health?.scheduledCapped ? "+" : ""}`;
}

/** The number of overdue deliveries, likewise. */
export function formatOverdue({ health }: Subscription): string {
  return `${formatCount(health?.overdue ?? 0)}${health?.overdueCapped ? "+" : ""}`;
}

/** The number of deliveries that a deletion drops, likewise. */
export function formatDropped(subscription: Subscription): string {
  const { count, isCapped } = countDroppedByDeletion(subscription);
  return `${formatCount(count)}${isCapped ? "+" : ""}`;
}

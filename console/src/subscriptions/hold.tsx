import { FastForward } from "lucide-react";
import { type ReactNode } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { isHeld } from "#frontend/deliveries/backlog.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { IS_PORTAL } from "../api/environment.ts";
import { formatTime } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { Notice } from "../ui/feedback.tsx";
import { destinationOf } from "./destinations/kinds.ts";

// Missing credentials, an open circuit, or a wait that the endpoint has asked for hold back every delivery. A retry or a recovery only queues
// deliveries, so it must not seem to have sent them.

/** Says why a subscription holds back its deliveries, and until when. Returns "" if it does not. */
export function describeHold(subscription: Subscription | undefined): string {
  if (subscription === undefined) return "";
  const missing = destinationOf(subscription).missingCredentials;
  if (missing !== "")
    return `Nothing is sent until you edit the ${IS_PORTAL ? "endpoint" : "subscription"} to enter these credentials again or remove them: ${missing}.`;
  if (!isHeld(subscription)) return "";
  const { holdTime, nextProbeTime } = subscription.health ?? {};
  if (subscription.condition?.code === "THROTTLED") {
    const until = holdTime ? ` until ${formatTime(holdTime, zone.get())}` : "";
    return `The endpoint has asked for a pause, so deliveries wait${until}.`;
  }
  const when = nextProbeTime ? `at ${formatTime(nextProbeTime, zone.get())}` : "now";
  return IS_PORTAL
    ? `The endpoint kept failing, so deliveries wait until a trial request succeeds. The next one is due ${when}.`
    : `The circuit is open, so deliveries wait until a probe succeeds. The next probe is due ${when}.`;
}

/** Like {@link describeHold}, followed by `remedy` if Send now would end the hold. */
export function describeHoldWith(subscription: Subscription | undefined, remedy: string): string {
  const text = describeHold(subscription);
  return subscription && isHeld(subscription) ? `${text} ${remedy}` : text;
}

/** Reads a subscription after a retry. The retry has succeeded, so a failure of this read only returns undefined. */
export async function readAfterRetry(name: string): Promise<Subscription | undefined> {
  const response = await api.subscriptions.getSubscription({ name }).catch(() => undefined);
  return response?.subscription;
}

/** Ends a subscription's hold. */
export function SendNowButton({ name }: { readonly name: string }) {
  return (
    <ActionButton
      size="small"
      icon={FastForward}
      scope={IS_PORTAL ? undefined : "subscriptions.write"}
      // Resuming an active subscription closes its circuit, and makes its retries due.
      run={() => api.subscriptions.resumeSubscription({ name })}
      done="Sending the waiting deliveries now."
    >
      Send now
    </ActionButton>
  );
}

interface HoldNoticeProps {
  readonly subscription: Subscription | undefined;
  readonly action?: ReactNode;
}

/** Explains a subscription's hold, if it has one. It shows `action` only if Send now would end the hold. */
export function HoldNotice({ subscription, action }: HoldNoticeProps) {
  const text = describeHold(subscription);
  return (
    text !== "" && (
      <Notice tone="warning" action={subscription && isHeld(subscription) && action}>
        {text}
      </Notice>
    )
  );
}

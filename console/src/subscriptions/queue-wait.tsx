import { FastForward } from "lucide-react";
import { type ReactNode } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { isBackingOff } from "#frontend/deliveries/backlog.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { IS_PORTAL } from "../api/environment.ts";
import { formatTime } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { Notice } from "../ui/feedback.tsx";
import { destinationOf } from "./destinations/kinds.ts";

// Every delivery waits while credentials are missing, the circuit is open, or the endpoint is throttling. A retry or a recovery only queues
// deliveries, so it must not seem to have sent them.

/** Says why all of a subscription's deliveries wait, and until when. Returns "" if they do not. */
export function describeQueueWait(subscription: Subscription | undefined): string {
  if (subscription === undefined) return "";
  const missing = destinationOf(subscription).missingCredentials;
  if (missing !== "")
    return `Nothing is sent until you edit the ${IS_PORTAL ? "endpoint" : "subscription"} to enter these credentials again or remove them: ${missing}.`;
  if (!isBackingOff(subscription)) return "";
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

/** Like {@link describeQueueWait}, followed by `remedy` if Send now would end the wait. */
export function describeQueueWaitWith(subscription: Subscription | undefined, remedy: string): string {
  const text = describeQueueWait(subscription);
  return subscription && isBackingOff(subscription) ? `${text} ${remedy}` : text;
}

/** Reads a subscription after a retry. The retry has succeeded, so a failure of this read only returns undefined. */
export async function readAfterRetry(name: string): Promise<Subscription | undefined> {
  const response = await api.subscriptions.getSubscription({ name }).catch(() => undefined);
  return response?.subscription;
}

/** Closes a subscription's circuit, and ends its throttling. */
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

interface QueueWaitNoticeProps {
  readonly subscription: Subscription | undefined;
  readonly action?: ReactNode;
}

/** Explains why all of a subscription's deliveries wait, if they do. It shows `action` only if Send now would end the wait. */
export function QueueWaitNotice({ subscription, action }: QueueWaitNoticeProps) {
  const text = describeQueueWait(subscription);
  return (
    text !== "" && (
      <Notice tone="warning" action={subscription && isBackingOff(subscription) && action}>
        {text}
      </Notice>
    )
  );
}

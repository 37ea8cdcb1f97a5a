import { Pause, Play } from "lucide-react";

import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { type Scope } from "../auth/session.ts";

interface PauseButtonProps {
  readonly subscription: Subscription;
  readonly scope?: Scope;
}

/** Pauses an active subscription, or resumes any other. */
export function PauseButton({ subscription, scope }: PauseButtonProps) {
  const { name, state, health } = subscription;
  return state === SubscriptionState.ACTIVE ? (
    <ActionButton
      icon={Pause}
      scope={scope}
      run={() => api.subscriptions.pauseSubscription({ name })}
      done={isExpectation(subscription) ? "Paused." : "Paused. Deliveries are still collected."}
    >
      Pause
    </ActionButton>
  ) : (
    <ActionButton
      variant="primary"
      icon={Play}
      scope={scope}
      run={() => api.subscriptions.resumeSubscription({ name })}
      done={
        health?.failed ? "Resumed. This does not send the deliveries that have already failed." : "Resumed."
      }
    >
      Resume
    </ActionButton>
  );
}

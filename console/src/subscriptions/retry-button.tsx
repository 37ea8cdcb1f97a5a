import { RotateCcw } from "lucide-react";
import { type ComponentProps } from "react";

import { type Delivery } from "#gen/weir/v1/delivery_pb.ts";
import { notesOn } from "#frontend/deliveries/notes.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { describeQueueWaitWith, readAfterRetry } from "./queue-wait.tsx";
import { subscriptionOf } from "./names.ts";

interface RetryButtonProps extends Pick<ComponentProps<typeof ActionButton>, "size" | "variant"> {
  readonly delivery: Delivery;
}

/** Retries a delivery. It is absent if that would achieve nothing, and asks before it sends a cancelled delivery early. */
export function RetryButton({ delivery, ...look }: RetryButtonProps) {
  const { name, canRetry, scheduleTime, cancelledScheduleTime, deadlineTime } = delivery;
  if (!canRetry) return null;
  return (
    <ActionButton
      {...look}
      icon={RotateCcw}
      scope="subscriptions.write"
      warning={cancelledScheduleTime && notesOn(delivery).join(" ")}
      run={() => retry(name)}
      done={(outcome) => outcome}
    >
      {deadlineTime ? "Check again" : (scheduleTime ?? cancelledScheduleTime) ? "Send now" : "Retry now"}
    </ActionButton>
  );
}

/** Retries a delivery, and returns what to tell the user: what the delivery still waits for. */
export async function retry(name: string): Promise<string> {
  const { delivery, warnings } = await api.deliveries.retryDelivery({ name });
  if (delivery?.deadlineTime) return ["Weir will look for the follow-up again.", ...warnings].join(" ");
  const remedy = "To end the wait, use Send now on the delivery's page.";
  const wait =
    describeQueueWaitWith(await readAfterRetry(subscriptionOf(name)), remedy) || delivery?.waitingFor;
  return ["The delivery is queued.", wait, ...warnings].filter(Boolean).join(" ");
}

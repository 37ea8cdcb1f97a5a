import { RotateCcw } from "lucide-react";
import { type ComponentProps } from "react";

import { type Delivery, type RetryDeliveryResponse } from "#gen/weir/v1/delivery_pb.ts";
import { notesOn } from "#frontend/deliveries/notes.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";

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
      run={() => api.deliveries.retryDelivery({ name })}
      done={describeQueued}
    >
      {deadlineTime ? "Check again" : (scheduleTime ?? cancelledScheduleTime) ? "Send now" : "Retry now"}
    </ActionButton>
  );
}

/** What to tell the user after a retry. */
export function describeQueued({ delivery, warnings }: RetryDeliveryResponse): string {
  const outcome = delivery?.deadlineTime
    ? "Weir will look for the follow-up again."
    : "The delivery is queued.";
  return [outcome, ...warnings].join(" ");
}

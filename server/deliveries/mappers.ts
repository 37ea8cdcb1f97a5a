import { create } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";

import { type Attempt, withoutReceiverText } from "#core/deliveries/delivery.ts";
import { adviseRetry, type DeliverySituation, describeWait, isScheduled } from "#core/deliveries/wait.ts";
import { formatEventName } from "#core/event-name.ts";
import { formatChildName } from "#core/subscriptions/name.ts";
import { hideUrlIn } from "#destinations/redaction.ts";
import { webhookId } from "#destinations/webhook-id.ts";
import {
  type Attempt as AttemptMessage,
  AttemptOutcome,
  AttemptSchema,
  type Delivery,
  DeliverySchema,
  DeliveryState,
} from "#gen/weir/v1/delivery_pb.ts";
import { type DeliveryView } from "#postgres/deliveries/read.ts";

import { hasScope } from "../auth/auth.ts";
import { fromMicros, fromOptionalMicros, toDuration } from "../rpc/mappers.ts";

/** Returns as much of an attempt as the caller may see. What a receiver wrote can echo the payload, so it needs events.read. */
export function visibleTo<T extends Pick<Attempt, "error">>(
  context: HandlerContext,
  attempt: T,
  isPull: boolean,
): T {
  return hasScope(context, "events.read") ? attempt : withoutReceiverText(attempt, isPull);
}

/** Returns attempts without their webhook's path and query, which the stored responses of earlier releases can repeat. */
export function withoutUrl({ webhookUrl }: DeliveryView, attempts: readonly Attempt[]): readonly Attempt[] {
  return webhookUrl === null ? attempts : hideUrlIn(attempts, webhookUrl);
}

/** @param attempts oldest first. */
export function toDeliveryMessage(
  delivery: DeliveryView & DeliverySituation,
  attempts: readonly Attempt[],
  eventType = "",
  eventSubject = "",
): Delivery {
  const messages = attempts.map(toAttemptMessage);
  const { source, eventId, occurredAt } = delivery;
  return create(DeliverySchema, {
    name: formatChildName("deliveries", delivery.subscriptionId, delivery.id),
    event: formatEventName(source, eventId),
    state: DeliveryState[delivery.state],
    failureReason: delivery.failureReason ?? "",
    attemptCount: delivery.attemptCount,
    postponeCount: delivery.postponeCount,
    nextAttemptTime: fromOptionalMicros(delivery.dueAt),
    scheduleTime: fromOptionalMicros(delivery.scheduledUntil),
    attempts: messages,
    lastAttempt: messages.at(-1),
    eventType,
    eventSubject,
    eventTime: fromMicros(occurredAt),
    createTime: fromMicros(delivery.createdAt),
    endTime: fromOptionalMicros(delivery.finishedAt),
    webhookId: webhookId(delivery.subscriptionUid, source, eventId, occurredAt),
    leased: delivery.leasedAt !== null,
    waitingFor: describeWait(delivery),
    ...adviseRetry(delivery),
    ...(delivery.expectsFollowUp && {
      deadlineTime: fromOptionalMicros(delivery.notBefore),
      overdue: delivery.overdue !== null && delivery.finishedAt === null,
    }),
    ...(delivery.failureReason === "CANCELLED" &&
      !delivery.expectsFollowUp &&
      isScheduled(delivery) && { cancelledScheduleTime: fromOptionalMicros(delivery.notBefore) }),
  });
}

export function toAttemptMessage(attempt: Attempt): AttemptMessage {
  return create(AttemptSchema, {
    time: fromMicros(attempt.time),
    duration: toDuration(attempt.durationMs),
    outcome: AttemptOutcome[attempt.outcome],
    httpStatus: attempt.httpStatus ?? 0,
    responsePreview: attempt.responsePreview ?? "",
    location: attempt.location ?? "",
    error: attempt.error ?? "",
    probe: attempt.probe,
    textRemoved: attempt.textRemoved ?? false,
    consumer: attempt.consumer ?? "",
    consumerVersion: attempt.consumerVersion ?? "",
    principal: attempt.principal ?? "",
    skipped: attempt.skipped ?? false,
  });
}

import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Ban, RotateCcw } from "lucide-react";
import { type ReactNode, useState } from "react";

import { type Delivery, DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { isReceived, notesOn } from "#frontend/deliveries/notes.ts";
import { attributeOf } from "#sdk/index.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, LIVE } from "../admin/clients.ts";
import { DetailPage, useHrefWith } from "../admin/navigation.tsx";
import { EventLink, EventName, idOf, labelOf } from "../admin/values.tsx";
import { humanize, plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { toast } from "../ui/toast.tsx";
import { AttemptList } from "./attempt.tsx";
import { DeliveryBadge } from "./deliveries.tsx";
import { DeliveryPayload, useEventOf } from "./delivery-payload.tsx";
import { destinationOf } from "./destinations/kinds.ts";
import { DismissButton } from "./expectations/follow-ups.tsx";
import { subscriptionLabel, subscriptionOf } from "./names.ts";
import { QueueWaitNotice, SendNowButton } from "./queue-wait.tsx";
import { retry, RetryButton } from "./retry-button.tsx";

const WRITE = "subscriptions.write";

/** One delivery with its event, and the response to each attempt. */
export function DeliveryDetail({ name }: { readonly name: string }) {
  const query = useQuery(DeliveryService.method.getDelivery, { name }, LIVE);
  const subscription = subscriptionOf(name);
  const current = query.data?.delivery;
  const owner = useQuery(SubscriptionService.method.getSubscription, { name: subscription }, LIVE).data
    ?.subscription;
  const receiver = owner ? destinationOf(owner).receiver : "receiver";
  const notes = current && notesOn(current).join(" ");
  return (
    <DetailPage
      title={`Delivery ${idOf(name)}`}
      parent={{ label: subscriptionLabel(name), href: useHrefWith()({ name: subscription }) }}
      status={current && <DeliveryBadge delivery={current} />}
      actions={
        current &&
        (current.deadlineTime ? (
          <FollowUpActions delivery={current} />
        ) : (
          <Actions delivery={current} receiver={receiver} />
        ))
      }
    >
      {notes && <Notice tone="neutral">{notes}</Notice>}
      {current && !current.endTime && (
        <QueueWaitNotice subscription={owner} action={<SendNowButton name={subscription} />} />
      )}
      <Loaded query={query}>
        {({ delivery }) => delivery && <Panels delivery={delivery} receiver={receiver} />}
      </Loaded>
    </DetailPage>
  );
}

interface DeliveryProps {
  readonly delivery: Delivery;
  readonly receiver: string;
}

function Panels({ delivery, receiver }: DeliveryProps) {
  const { event, eventTime, eventType, deadlineTime, endTime, failureReason, postponeCount, webhookId } =
    delivery;
  const stored = useEventOf(delivery);
  const subject = attributeOf(stored.query.data?.event?.cloudEvent, "subject") ?? delivery.eventSubject;
  const hasWebhookId = !deadlineTime && receiver !== "consumer";
  return (
    <div className="columns">
      <div className="stack">
        <Panel title="Delivery">
          <Details
            items={[
              ["Event", <EventLink name={event} time={eventTime && toJson(TimestampSchema, eventTime)} />],
              ["Event type", eventType && <code>{eventType}</code>],
              ["Subject", subject && <code>{subject}</code>],
              [endTime ? "Ended because" : "Reason", failureReason && humanize(failureReason)],
              ["Attempts used", deadlineTime ? undefined : delivery.attemptCount],
              ["Postponed", postponeCount > 0 ? plural(postponeCount, "time") : undefined],
              timingOf(delivery),
              ["Created", <Time value={delivery.createTime} precise />],
              ["Finished", endTime && <Time value={endTime} precise />],
              ["Webhook ID", hasWebhookId ? webhookId && <code>{webhookId}</code> : undefined],
            ]}
          />
        </Panel>
        <DeliveryPayload {...stored} />
      </div>
      {!deadlineTime && (
        <Panel title="Attempts" description="Newest first">
          <AttemptList attempts={delivery.attempts} receiver={receiver} />
        </Panel>
      )}
    </div>
  );
}

function timingOf({ deadlineTime, scheduleTime, leased, nextAttemptTime }: Delivery): [string, ReactNode] {
  if (deadlineTime) return ["Deadline", <Time value={deadlineTime} />];
  if (scheduleTime) return ["Scheduled for", <Time value={scheduleTime} />];
  return [
    leased ? "Lease ends" : "Next attempt",
    nextAttemptTime && <Time value={nextAttemptTime} relative />,
  ];
}

function FollowUpActions({ delivery }: { readonly delivery: Delivery }) {
  return (
    <>
      <DismissButton delivery={delivery} />
      {!isReceived(delivery) && <RetryButton delivery={delivery} />}
    </>
  );
}

function Actions({ delivery, receiver }: DeliveryProps) {
  const isPull = receiver === "consumer";
  const { name, state, canRetry, retryEffect } = delivery;
  const [isResending, setResending] = useState(false);
  return (
    <>
      {(state === DeliveryState.PENDING || state === DeliveryState.RETRYING) && (
        <ActionButton
          icon={Ban}
          scope={WRITE}
          warning={`Weir stops trying to deliver this event, unless you retry it later. ${isPull ? "A consumer that has already pulled it may still handle it." : "A request that is in flight may still arrive."}`}
          run={() => api.deliveries.cancelDelivery({ name })}
          done={({ warnings }) => ["Delivery cancelled.", ...warnings].join(" ")}
        >
          Cancel delivery
        </ActionButton>
      )}
      {isReceived(delivery) && (
        <Button
          icon={RotateCcw}
          scope={WRITE}
          disabledReason={canRetry ? undefined : retryEffect}
          onClick={() => setResending(true)}
        >
          Send again…
        </Button>
      )}
      {!isReceived(delivery) && <RetryButton delivery={delivery} variant="primary" />}
      {isResending && (
        <ConfirmDialog
          title="Send this event again"
          description={`The ${receiver} already has this event or a later event. ${isPull ? "A consumer with an inbox skips an event that it has handled." : "The webhook-id stays the same."}`}
          plan={() => api.deliveries.getDelivery({ name })}
          phrase="send"
          action="Send again"
          run={() => retry(name).then(toast)}
          onClose={() => setResending(false)}
        >
          {({ delivery: latest }) =>
            latest && (
              <Details
                items={[
                  ["Event", <EventName name={latest.event} />],
                  [labelOf(DeliveryState, latest.state), <Time value={latest.endTime} />],
                ]}
              />
            )
          }
        </ConfirmDialog>
      )}
    </>
  );
}

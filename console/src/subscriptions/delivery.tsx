import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Ban, RotateCcw } from "lucide-react";
import { type ReactNode, useState } from "react";

import { type Delivery, DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { isReceived, notesOn } from "#frontend/deliveries/notes.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, LIVE } from "../admin/clients.ts";
import { DetailPage, useHrefWith } from "../admin/navigation.tsx";
import { EventLink, EventName, humanize, idOf, labelOf } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { toast } from "../ui/toast.tsx";
import { AttemptList } from "./attempt.tsx";
import { DeliveryBadge } from "./deliveries.tsx";
import { DismissButton } from "./expectations/follow-ups.tsx";
import { subscriptionLabel, subscriptionOf } from "./names.ts";
import { describeQueued, RetryButton } from "./retry-button.tsx";

const WRITE = "subscriptions.write";

/** One delivery with the response to each attempt. */
export function DeliveryDetail({ name }: { readonly name: string }) {
  const query = useQuery(DeliveryService.method.getDelivery, { name }, LIVE);
  const subscription = subscriptionOf(name);
  const current = query.data?.delivery;
  const notes = current && notesOn(current).join(" ");
  return (
    <DetailPage
      title={`Delivery ${idOf(name)}`}
      parent={{ label: subscriptionLabel(name), href: useHrefWith()({ name: subscription }) }}
      status={current && <DeliveryBadge delivery={current} />}
      actions={
        current &&
        (current.deadlineTime ? <FollowUpActions delivery={current} /> : <Actions delivery={current} />)
      }
    >
      {notes && <Notice tone="neutral">{notes}</Notice>}
      <div className="admin-split">
        {!current?.deadlineTime && (
          <Panel title="Attempts" description="Newest first" query={query}>
            {({ delivery }) => <AttemptList attempts={delivery?.attempts ?? []} />}
          </Panel>
        )}
        {current && (
          <Panel title="Delivery">
            <Details
              items={[
                [
                  "Event",
                  <EventLink
                    name={current.event}
                    time={current.eventTime && toJson(TimestampSchema, current.eventTime)}
                  />,
                ],
                ["Event type", current.eventType && <code>{current.eventType}</code>],
                [
                  current.endTime ? "Ended because" : "Reason",
                  current.failureReason && humanize(current.failureReason),
                ],
                ["Attempts used", current.deadlineTime ? undefined : current.attemptCount],
                ["Postponed", current.postponeCount > 0 ? plural(current.postponeCount, "time") : undefined],
                timingOf(current),
                ["Created", <Time value={current.createTime} precise />],
                ["Finished", current.endTime && <Time value={current.endTime} precise />],
                [
                  "Webhook ID",
                  current.deadlineTime ? undefined : current.webhookId && <code>{current.webhookId}</code>,
                ],
              ]}
            />
          </Panel>
        )}
      </div>
    </DetailPage>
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

function Actions({ delivery }: { readonly delivery: Delivery }) {
  const { name, state, canRetry, retryEffect } = delivery;
  const [isResending, setResending] = useState(false);
  return (
    <>
      {(state === DeliveryState.PENDING || state === DeliveryState.RETRYING) && (
        <ActionButton
          icon={Ban}
          scope={WRITE}
          warning="Weir stops trying to deliver this event, unless you retry it later. A request that is in flight may still arrive."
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
          description="The receiver already has this event or a later event. The webhook-id stays the same."
          plan={() => api.deliveries.getDelivery({ name })}
          phrase="send"
          action="Send again"
          run={() => api.deliveries.retryDelivery({ name }).then(describeQueued).then(toast)}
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

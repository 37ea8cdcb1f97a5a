import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { RotateCcw } from "lucide-react";
import { Link } from "wouter";

import { type Delivery, DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { SearchService } from "#sdk/index.ts";
import { ActionButton } from "../../admin/action-button.tsx";
import { api, LIVE } from "../../admin/clients.ts";
import { DetailPage } from "../../admin/navigation.tsx";
import { EventLink } from "../../admin/values.tsx";
import { useParams } from "../../lib/url-state.ts";
import { AttemptList } from "../../subscriptions/attempt.tsx";
import { DeliveryBadge } from "../../subscriptions/deliveries.tsx";
import { webhookOf } from "../../subscriptions/destinations/kinds.ts";
import { describeQueueWait, readAfterRetry } from "../../subscriptions/queue-wait.tsx";
import { subscriptionOf } from "../../subscriptions/names.ts";
import { Details } from "../../ui/details.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { Time } from "../../ui/time.tsx";
import { IfWritable } from "../account.tsx";
import { EndpointHold } from "../endpoints/backlog.tsx";
import { addressOf, endpointHref, endpointLabel } from "../endpoints/labels.tsx";
import { useEndpoints } from "../queries.ts";
import { RequestView } from "../request.tsx";
import { explainFailure } from "./failures.ts";

/** One delivery: the request, and the response to each attempt. */
export default function DeliveryPage() {
  const name = useParams().get("name") ?? "";
  const query = useQuery(DeliveryService.method.getDelivery, { name }, LIVE);
  const endpoint = useEndpoints().data?.find((each) => each.name === subscriptionOf(name));
  const current = query.data?.delivery;
  return (
    <DetailPage
      title={current?.eventType || "Delivery"}
      parent={{ label: "Deliveries", href: "/deliveries" }}
      status={current && <DeliveryBadge delivery={current} />}
      actions={<IfWritable>{current && endpoint && <RetryButton delivery={current} />}</IfWritable>}
    >
      <Loaded query={query}>
        {({ delivery }) =>
          delivery && (
            <>
              {delivery.failureReason !== "" && <Notice tone="warning">{explainFailure(delivery)}</Notice>}
              {!delivery.endTime && <EndpointHold endpoint={endpoint} />}
              <Summary delivery={delivery} endpoint={endpoint} />
              <div className="columns">
                {endpoint && delivery.eventType !== "" && <Request delivery={delivery} endpoint={endpoint} />}
                <Panel title="Responses" description="Newest first">
                  <AttemptList attempts={delivery.attempts} />
                </Panel>
              </div>
            </>
          )
        }
      </Loaded>
    </DetailPage>
  );
}

function Summary({
  delivery,
  endpoint,
}: {
  readonly delivery: Delivery;
  readonly endpoint: Subscription | undefined;
}) {
  const { event, eventTime, createTime, nextAttemptTime, webhookId } = delivery;
  return (
    <Panel>
      <Details
        items={[
          ["Endpoint", endpoint && <Link href={endpointHref(endpoint.name)}>{endpointLabel(endpoint)}</Link>],
          ["Event", <EventLink name={event} time={eventTime && toJson(TimestampSchema, eventTime)} />],
          ["webhook-id", webhookId && <code>{webhookId}</code>],
          ["Created", <Time value={createTime} />],
          ["Next attempt", nextAttemptTime && <Time value={nextAttemptTime} relative />],
        ]}
      />
    </Panel>
  );
}

function Request({ delivery, endpoint }: { readonly delivery: Delivery; readonly endpoint: Subscription }) {
  const { event, eventTime, webhookId } = delivery;
  const stored = useQuery(SearchService.method.getEvent, { name: event, time: eventTime });
  const webhook = webhookOf(endpoint);
  if (webhook === undefined) return null;
  return (
    <Panel title="Request" description="With the endpoint's current settings" query={stored}>
      {({ event: found, otherTimes }) =>
        found?.eraseTime ? (
          <p className="muted">
            This event's data was erased <Time value={found.eraseTime} relative />, so the request cannot be
            shown.
          </p>
        ) : otherTimes.length > 0 ? (
          // A preview selects its event by name alone, so it could show another event's body.
          <p className="muted">Several events have this ID. Open the event to see the data that was sent.</p>
        ) : (
          <RequestView
            format={webhook.format}
            template={webhook.template}
            head={{ url: addressOf(endpoint), webhook, id: webhookId }}
            sample={{ event }}
          />
        )
      }
    </Panel>
  );
}

function RetryButton({ delivery: { name, state, canRetry } }: { readonly delivery: Delivery }) {
  if (!canRetry || state === DeliveryState.PENDING) return null;
  const isDelivered = state === DeliveryState.DELIVERED;
  return (
    <ActionButton
      variant={isDelivered ? "default" : "primary"}
      icon={RotateCcw}
      warning={
        isDelivered ? "Your endpoint already has this event. It gets the same webhook-id again." : undefined
      }
      run={() => retry(name)}
      done={(outcome) => outcome}
    >
      {isDelivered ? "Send again" : "Retry now"}
    </ActionButton>
  );
}

/** Retries a delivery, and returns what to tell the user. */
async function retry(name: string): Promise<string> {
  await api.deliveries.retryDelivery({ name });
  const endpoint = await readAfterRetry(subscriptionOf(name));
  const isStopped = endpoint !== undefined && endpoint.state !== SubscriptionState.ACTIVE;
  const wait = isStopped ? "Nothing is sent until you resume the endpoint." : describeQueueWait(endpoint);
  return `The delivery is queued. ${wait}`.trim();
}

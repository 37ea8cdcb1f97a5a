import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Check, Minus, Send } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Link } from "wouter";

import { type Delivery, DeliveryService, DeliveryState, NoDeliveryReason } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { type Event, SearchService } from "#sdk/index.ts";
import { messageOf } from "../../api/errors.ts";
import { isUnfinished, StepItem } from "../../event/journey.tsx";
import { deliveryStep, type Step } from "../../event/steps.tsx";
import { plural } from "../../lib/format.ts";
import { href } from "../../lib/url-state.ts";
import { lastResultOf } from "../../subscriptions/deliveries.tsx";
import { destinationOf } from "../../subscriptions/destinations/kinds.ts";
import { subscriptionOf } from "../../subscriptions/names.ts";
import { Button } from "../../ui/button.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { Time } from "../../ui/time.tsx";
import { IfWritable } from "../account.tsx";
import { explainFailure } from "../deliveries/failures.ts";
import { ExampleDialog } from "../endpoints/example.tsx";
import { endpointHref, endpointLabel } from "../endpoints/labels.tsx";
import { useEndpoints } from "../queries.ts";

interface WhereaboutsProps {
  readonly event: Event;
  readonly time: Timestamp | undefined;
  /** Whether the event's name is enough to send it. */
  readonly canSend: boolean;
}

/** Answers "where is my event": its delivery to each endpoint, and why the other endpoints did not get it. */
export function Whereabouts({ event, time, canSend }: WhereaboutsProps) {
  const endpoints = useEndpoints();
  const journey = useQuery(
    SearchService.method.getEventJourney,
    { name: event.name, time },
    { refetchInterval: ({ state }) => (state.data && isUnfinished(state.data) ? 2000 : 15_000) },
  );
  const [target, setTarget] = useState<Subscription>();
  const stations = journey.data?.stations ?? [];
  const deliveries = stations.flatMap(({ station }) => (station.case === "delivery" ? [station.value] : []));
  const removed = stations.flatMap(({ station }) =>
    station.case === "unsuccessfulDelivery" ? [station.value] : [],
  );
  const isComplete = journey.data?.truncated === false && journey.data.unknown.length === 0;
  const reached = new Set(deliveries.map(({ name }) => subscriptionOf(name)));
  const steps = (all: readonly Subscription[]) => (
    <ol className="journey">
      <StepItem
        step={{
          icon: Check,
          tone: "success",
          title: "Recorded",
          notes: [all.length === 0 && "You have no endpoints."],
        }}
        when={<Time value={event.receiveTime} />}
      />
      {deliveries.map((delivery) => (
        <StepItem
          key={delivery.name}
          step={sentStep(
            delivery,
            all.find(({ name }) => name === subscriptionOf(delivery.name)),
          )}
          when={delivery.endTime && <Time value={delivery.endTime} />}
        />
      ))}
      {all
        .filter(({ name }) => isComplete && !reached.has(name))
        .map((endpoint) => (
          <NotSent
            key={endpoint.name}
            event={event}
            time={time}
            endpoint={endpoint}
            unsuccessful={removed.find(({ subscription }) => subscription === endpoint.name)}
          >
            <IfWritable>
              {canSend && destinationOf(endpoint).isPush && (
                <Button
                  className="journey-actions"
                  size="small"
                  icon={Send}
                  onClick={() => setTarget(endpoint)}
                >
                  Send it now…
                </Button>
              )}
            </IfWritable>
          </NotSent>
        ))}
    </ol>
  );
  return (
    <Panel title="Where is this event?" query={journey}>
      {() => (
        <>
          <Loaded query={endpoints}>{steps}</Loaded>
          {!isComplete && <Notice tone="warning">Some deliveries may be missing from this list.</Notice>}
          {target && (
            <ExampleDialog endpoint={target} event={event.name} onClose={() => setTarget(undefined)} />
          )}
        </>
      )}
    </Panel>
  );
}

function linkTo(endpoint: Subscription) {
  return <Link href={endpointHref(endpoint.name)}>{endpointLabel(endpoint)}</Link>;
}

function sentStep(delivery: Delivery, endpoint: Subscription | undefined): Step {
  const { name, state, attempts, attemptCount, nextAttemptTime } = delivery;
  const step = deliveryStep(delivery, endpoint ? linkTo(endpoint) : "a deleted endpoint");
  const isWaiting = state === DeliveryState.PENDING || state === DeliveryState.RETRYING;
  const isStopped = isWaiting && endpoint?.state !== SubscriptionState.ACTIVE;
  const result = lastResultOf({ ...delivery, lastAttempt: attempts.at(-1) });
  const next = nextAttemptTime && (
    <>
      Next attempt <Time value={nextAttemptTime} relative />
    </>
  );
  const notes = [
    result && `${result} · ${plural(Math.max(attemptCount, attempts.length), "attempt")}`,
    explainFailure(delivery),
    isStopped ? "It is sent when you resume the endpoint." : next,
    endpoint && <Link href={href("/delivery", { name })}>Request and response</Link>,
  ];
  return { ...step, notes };
}

const BY_TODAY = "This is judged by today's settings.";

/** The server's messages for these reasons use the operator's terms. */
const REASONS: Readonly<Partial<Record<NoDeliveryReason, string>>> = {
  [NoDeliveryReason.OTHER_TYPE]: `The endpoint does not receive this event type. ${BY_TODAY}`,
  [NoDeliveryReason.LATER_SUBSCRIPTION]: "The endpoint was added after this event.",
  [NoDeliveryReason.DELIVERY_REMOVED]: `The event matches, but its delivery is too old to be on record. ${BY_TODAY}`,
  [NoDeliveryReason.MATCHES_NOW]:
    "The event matches today's settings, but did not match the settings when it happened.",
};

interface NotSentProps extends Pick<WhereaboutsProps, "event" | "time"> {
  readonly endpoint: Subscription;
  readonly unsuccessful: Pick<Delivery, "state" | "failureReason"> | undefined;
  readonly children: ReactNode;
}

function NotSent({ event, time, endpoint, unsuccessful, children }: NotSentProps) {
  const { data, error } = useQuery(DeliveryService.method.explainDelivery, {
    subscription: endpoint.name,
    event: event.name,
    time,
  });
  if (data?.delivery) return <StepItem step={sentStep(data.delivery, endpoint)} />;
  if (unsuccessful) {
    const notes = ["Its attempts are too old to be on record."];
    return <StepItem step={{ ...deliveryStep(unsuccessful, linkTo(endpoint)), notes }}>{children}</StepItem>;
  }
  const title = <>No delivery to {linkTo(endpoint)}</>;
  const why = error ? messageOf(error) : data && (REASONS[data.reason] ?? data.message);
  return <StepItem step={{ icon: Minus, tone: "neutral", title, notes: [why] }}>{children}</StepItem>;
}

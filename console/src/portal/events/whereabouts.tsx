import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Check, Minus, Send } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { type Event, SearchService } from "#sdk/index.ts";
import { isUnfinished, StepItem } from "../../event/journey.tsx";
import { deliveryStep, type Step } from "../../event/steps.tsx";
import { plural, toMs } from "../../lib/format.ts";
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
import { includesType, selectionOf } from "../endpoints/selection.ts";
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
          <StepItem key={endpoint.name} step={notSentStep(event, endpoint)}>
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
          </StepItem>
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

function notSentStep(event: Event, endpoint: Subscription): Step {
  const title = <>No delivery to {linkTo(endpoint)}</>;
  return { icon: Minus, tone: "neutral", title, notes: [whyNotSent(event, endpoint)] };
}

function whyNotSent({ receiveTime, cloudEvent }: Event, { createTime, filter }: Subscription): string {
  if (toMs(createTime ?? 0) > toMs(receiveTime ?? 0)) return "The endpoint was added after this event.";
  if (!includesType(selectionOf(filter).patterns, cloudEvent?.type ?? ""))
    return "The endpoint does not receive this event type.";
  return "The event did not match the endpoint's settings at the time, or the delivery is too old to be on record.";
}

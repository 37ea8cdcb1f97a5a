import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Minus } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { hasDeliveries } from "#frontend/deliveries/expectations.ts";
import { attributeOf, type Event, formatTenantName, type GetEventJourneyResponse } from "#sdk/index.ts";
import { messageOf } from "../api/errors.ts";
import { useMissingScope } from "../auth/session.ts";
import { href } from "../lib/url-state.ts";
import { useDebounced } from "../lib/use-debounced.ts";
import { subscriptionLabel, subscriptionOf } from "../subscriptions/names.ts";
import { ErrorNotice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { StepItem } from "./journey.tsx";
import { deliveryStep } from "./steps.tsx";

/** Each subscription that is shown takes a request. */
const MAX_SHOWN = 5;

interface NotDeliveredProps {
  readonly event: Event;
  readonly time: Timestamp | undefined;
  readonly journey: GetEventJourneyResponse;
}

/** Says why subscriptions have no delivery of a stored event: those of its tenant, and the operator's own. */
export function NotDelivered({ event, time, journey }: NotDeliveredProps) {
  const [text, setText] = useState("");
  const query = useDebounced(text.trim());
  const reached = journey.stations.flatMap(({ station }) =>
    station.case === "delivery" ? [subscriptionOf(station.value.name)] : [],
  );
  const tenant = attributeOf(event.cloudEvent, "tenant");
  const enabled = useMissingScope("subscriptions.read") === undefined;
  const request = { query, pageSize: reached.length + MAX_SHOWN + 1, includeExpectations: true };
  const own = useQuery(SubscriptionService.method.listSubscriptions, request, {
    enabled,
    placeholderData: keepPreviousData,
  });
  // A search covers every tenant, because the event may have been meant for another.
  const ofTenants = useQuery(
    SubscriptionService.method.listSubscriptions,
    { ...request, parent: query === "" ? formatTenantName(tenant ?? "") : "tenants/-" },
    { enabled: enabled && (tenant !== undefined || query !== "") },
  );
  if (!enabled) return null;
  const names = [ofTenants, own]
    .flatMap(({ data }) => data?.subscriptions ?? [])
    .filter(hasDeliveries)
    .map(({ name }) => name)
    .filter((name) => !reached.includes(name));
  return (
    <Panel title="Other subscriptions">
      <div className="stack">
        <TextField
          hideLabel
          type="search"
          label="Find a subscription"
          placeholder="Find a subscription by its ID, tenant or URL"
          value={text}
          onChange={setText}
        />
        <ErrorNotice error={own.error} onRetry={own.refetch} />
        {names.length > 0 && (
          <ol className="journey">
            {names.slice(0, MAX_SHOWN).map((subscription) => (
              <Explained key={subscription} subscription={subscription} event={event.name} time={time} />
            ))}
          </ol>
        )}
        {names.length > MAX_SHOWN && (
          <p className="muted">There are more. Search for the subscription that you need.</p>
        )}
        {names.length === 0 && own.isSuccess && !ofTenants.isLoading && (
          <p className="muted">Found no subscription without a delivery.</p>
        )}
      </div>
    </Panel>
  );
}

function Explained(request: {
  readonly subscription: string;
  readonly event: string;
  readonly time: Timestamp | undefined;
}) {
  const { data, error } = useQuery(DeliveryService.method.explainDelivery, request);
  const { subscription: name } = request;
  const title = <Link href={href("/subscriptions", { name })}>{subscriptionLabel(name)}</Link>;
  // A long journey does not list every delivery.
  if (data?.delivery) return <StepItem step={deliveryStep(data.delivery, title)} />;
  return (
    <StepItem
      step={{ icon: Minus, tone: "neutral", title, notes: [error ? messageOf(error) : data?.message] }}
    />
  );
}

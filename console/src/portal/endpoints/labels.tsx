import { useMemo } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { mayMatchType } from "#frontend/event-types/may-match.ts";
import { idOf } from "../../admin/values.tsx";
import { href } from "../../lib/url-state.ts";
import { destinationOf } from "../../subscriptions/destinations/kinds.ts";
import { statusOf } from "../../subscriptions/status.tsx";
import { Badge } from "../../ui/feedback.tsx";
import { useCatalogue } from "../queries.ts";

/** What the tenant calls an endpoint: its description, or else its queue's name or its host. */
export function endpointLabel(endpoint: Subscription): string {
  const url = URL.parse(destinationOf(endpoint).address);
  const name = endpoint.destination.case === "sqs" ? url?.pathname.split("/").at(-1) : url?.host;
  return endpoint.description || (name ?? idOf(endpoint.name));
}

/** An endpoint's URL, as far as it is not secret. */
export function addressOf(endpoint: Subscription): string {
  return destinationOf(endpoint).addressInPortal;
}

/** The address of an endpoint's page. */
export function endpointHref(name: string): string {
  return href("/endpoint", { name });
}

/** Whether an endpoint's filter matches none of the public types, for example because its types were made private. */
export function useMatchesNoType({ filter }: Subscription): boolean {
  const types = useCatalogue().data;
  return useMemo(() => types?.every(({ type }) => !mayMatchType(filter, type)) ?? false, [types, filter]);
}

/** An endpoint's status. To its owner, an open circuit is only a failure. */
export function EndpointBadge({ endpoint }: { readonly endpoint: Subscription }) {
  const { label, tone } = statusOf(endpoint);
  const matchesNoType = useMatchesNoType(endpoint);
  if (matchesNoType && endpoint.condition?.code === "HEALTHY")
    return <Badge tone="warning">Receives nothing</Badge>;
  const failing = endpoint.health?.failed ? "Failing" : "Retrying";
  return <Badge tone={tone}>{endpoint.condition?.code === "CIRCUIT_OPEN" ? failing : label}</Badge>;
}

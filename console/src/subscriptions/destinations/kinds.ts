import { type Subscription, type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { fieldLabel } from "../../api/errors.ts";
import { pushAddressOf } from "./address.ts";
import { type DestinationKind } from "./destination-kind.ts";
import { PULL } from "./pull.tsx";
import { SQS } from "./sqs.tsx";
import { WEBHOOK } from "./webhook.tsx";

type Destination = Exclude<Subscription["destination"], { case: undefined }>;

export type Kind = Destination["case"];

export const KINDS: { readonly [Each in Destination as Each["case"]]: DestinationKind<Each["value"]> } = {
  webhook: WEBHOOK,
  sqs: SQS,
  pull: PULL,
};

/** What to show of a subscription's destination. */
export function destinationOf(subscription: Subscription) {
  const { destination } = subscription;
  // A page that is older than the server gets no value for a kind that it does not know.
  const kind: DestinationKind | undefined = destination.case && KINDS[destination.case];
  const message = destination.value!;
  return {
    label: kind?.label ?? "Destination",
    receiver: kind?.receiver ?? "receiver",
    isPush: kind?.isPush ?? false,
    hasSigningKey: kind?.hasSigningKey ?? false,
    address: pushAddressOf(subscription) ?? (kind ? "Pull" : ""),
    addressInPortal: kind?.addressInPortal(message) ?? "",
    /** The credentials that a change of origin erased, or "" if there are none. */
    missingCredentials: kind?.missingCredentials(message).map(fieldLabel).join(", ") ?? "",
    details: () => kind?.details(message) ?? [],
  };
}

/** A subscription's webhook, for the views that only webhooks have, such as a request's headers. */
export function webhookOf(subscription: Subscription | undefined): Webhook | undefined {
  switch (subscription?.destination.case) {
    case "webhook":
      return subscription.destination.value;
    case "sqs":
    case "pull":
    case undefined:
      return undefined;
  }
}

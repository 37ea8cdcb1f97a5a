import { type MessageInitShape } from "@bufbuild/protobuf";
import { type ComponentType, type ReactNode } from "react";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { type Subscription, type SubscriptionSchema, type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import type { Draft, FieldsProps } from "../form/draft.ts";
import { type Parser } from "../form/values.ts";
import { PULL } from "./pull.tsx";
import { SQS } from "./sqs.tsx";
import { WEBHOOK } from "./webhook.tsx";

type Destination = Exclude<Subscription["destination"], { case: undefined }>;

export type Kind = Destination["case"];

/** How the console and the portal show and edit one kind of destination. */
export interface DestinationKind<Message = Destination["value"]> {
  readonly label: string;
  /** Weir sends its deliveries, so it has a circuit and statuses to retry, and can be tested. */
  readonly isPush: boolean;
  readonly hasSigningKey: boolean;
  /** Where its deliveries go. */
  address(message: Message): string;
  addressInPortal(message: Message): string;
  missingCredentials(message: Message): readonly string[];
  details(message: Message): readonly (readonly [name: string, value: ReactNode])[];
  read(draft: Draft, parser: Parser): NonNullable<MessageInitShape<typeof SubscriptionSchema>["destination"]>;
  /** The existing signing secret that was typed, or "". */
  secretOf?(draft: Draft): string;
  readonly Fields: ComponentType<FieldsProps>;
  readonly CredentialFields?: ComponentType<FieldsProps>;
  /** Shows what would be sent for one of these events. */
  readonly Preview?: ComponentType<{ readonly draft: Draft; readonly events: readonly Event[] }>;
}

export const KINDS: { readonly [Each in Destination as Each["case"]]: DestinationKind<Each["value"]> } = {
  webhook: WEBHOOK,
  sqs: SQS,
  pull: PULL,
};

/** What to show of a subscription's destination. */
export function destinationOf({ destination }: Subscription) {
  // A page that is older than the server gets no value for a kind that it does not know.
  const kind: DestinationKind | undefined = destination.case && KINDS[destination.case];
  const message = destination.value!;
  return {
    label: kind?.label ?? "Destination",
    isPush: kind?.isPush ?? false,
    hasSigningKey: kind?.hasSigningKey ?? false,
    address: kind?.address(message) ?? "",
    addressInPortal: kind?.addressInPortal(message) ?? "",
    /** The credentials that a change of origin erased, or "" if there are none. */
    missingCredentials: kind?.missingCredentials(message).join(", ") ?? "",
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

import { type MessageInitShape } from "@bufbuild/protobuf";
import { type ComponentType, type ReactNode } from "react";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { type Subscription, type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { type Draft, type FieldsProps } from "./draft.ts";
import { type Parser } from "./values.ts";

/** How the console and the portal show and edit one kind of destination. */
export interface DestinationKind<Message = NonNullable<Subscription["destination"]["value"]>> {
  readonly label: string;
  /** What gets its deliveries, as a noun for sentences. */
  readonly receiver: "endpoint" | "queue" | "consumer";
  /** Weir sends its deliveries, so it has a circuit and statuses to retry, and can be tested. */
  readonly isPush: boolean;
  readonly hasSigningKey: boolean;
  /** Where its deliveries go, as a tenant may see it. */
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

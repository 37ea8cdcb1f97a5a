import { randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { expect } from "vitest";

import { type Delivery, type DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type CreateSubscriptionResponse, type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";

import { formatTenantName } from "../../../sdk/tenants.ts";
import { type DeliveryFixture } from "./fixture.ts";
import { sketch, toMessage } from "../server/events.ts";
import { createTenantClients, type TenantClients } from "../tenants.ts";

export type Init = MessageInitShape<typeof SubscriptionSchema>;

export const PULL = { destination: { case: "pull", value: {} } } as const;

/** A tenant with its clients. */
export interface Subscriber extends TenantClients {
  readonly id: string;
  /** The tenant's name. */
  readonly parent: string;
  /** The name of its subscription "main". */
  readonly main: string;
  /** Creates a subscription: by default "main", for pulling every event. */
  subscribe(subscription?: Init, id?: string): Promise<CreateSubscriptionResponse>;
  /** Stores one of its events for each type, and returns their names. */
  publish(...types: readonly string[]): Promise<string[]>;
  /** Its newest deliveries. */
  list(state?: DeliveryState): Promise<Delivery[]>;
}

/** Gives a tenant its clients. By default it makes up a new one. */
export async function createSubscriber(
  { weir, clients: operator }: DeliveryFixture,
  id: string = `T.${randomUUID().slice(0, 8)}`,
): Promise<Subscriber> {
  const clients = await createTenantClients(weir, id);
  const parent = formatTenantName(id);
  return {
    ...clients,
    id,
    parent,
    main: `${parent}/subscriptions/main`,
    subscribe: (subscription = PULL, subscriptionId = "main") =>
      clients.subscriptions.createSubscription({ subscriptionId, subscription }),
    async publish(...types) {
      const events = types.map((type) => toMessage(sketch({ type, tenant: id, source: "shop" })));
      const batch = { events, waitFor: Stage.STORED };
      const { results } = await operator.ingest.batchCreateEvents(batch, { timeoutMs: 25_000 });
      for (const { outcome } of results) expect(outcome.value).toMatchObject({ stage: Stage.STORED });
      return events.map((event) => `events/shop:${event.id}`);
    },
    list: async (state) =>
      (await clients.deliveries.listDeliveries({ parent: "subscriptions/-", ...(state && { state }) }))
        .deliveries,
  };
}

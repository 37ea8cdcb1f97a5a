import { type MessageInitShape } from "@bufbuild/protobuf";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";

import { type Api } from "./api.ts";

/** A subscription's settings. A release drops those that it does not have. */
export type Settings = MessageInitShape<typeof SubscriptionSchema> & { readonly $typeName?: undefined };

export const PULL: Settings = { destination: { case: "pull", value: {} } };
/** No retry comes by itself while a test runs. */
export const LATE_RETRY: Settings = { retry: { delays: [{ seconds: 3_600n }] } };

/** Creates `subscriptions/ID`, by default for the events whose source is `/ID`. Returns its signing secret, if it has one. */
export async function subscribe({ subscriptions }: Api, id: string, settings: Settings): Promise<string> {
  const subscription = { filter: `source = "/${id}"`, ...settings };
  return (await subscriptions.createSubscription({ subscriptionId: id, subscription })).secret;
}

/** The id of a delivery's event. */
export function eventIdOf({ event }: { readonly event: string }): string {
  return event.split(":").at(-1)!;
}

/** The state of each delivery, by the id of its event. */
export async function statesOf({ deliveries }: Api, parent: string): Promise<Record<string, string>> {
  const listed = (await deliveries.listDeliveries({ parent })).deliveries;
  const names = new Map<unknown, string>(Object.entries(DeliveryState).map(([name, value]) => [value, name]));
  return Object.fromEntries(listed.map((delivery) => [eventIdOf(delivery), names.get(delivery.state)!]));
}

/** The name of the delivery of an event. */
export async function deliveryOf({ deliveries }: Api, parent: string, id: string): Promise<{ name: string }> {
  const listed = (await deliveries.listDeliveries({ parent })).deliveries;
  return { name: listed.find((delivery) => eventIdOf(delivery) === id)!.name };
}

/** Leases the deliveries that are due, and returns their ack ids by the ids of their events. */
export async function pull({ deliveries }: Api, subscription: string): Promise<Record<string, string>> {
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 10, wait: { seconds: 1n } });
  return Object.fromEntries(pulled.deliveries.map(({ event, ackId }) => [event!.cloudEvent!.id, ackId]));
}

/** Subscriptions with their deliveries, attempts and recoveries. It leaves out what Weir works out for each answer. */
export function readSubscriptions(api: Api, ...names: readonly string[]): Promise<unknown> {
  const { subscriptions, deliveries } = api;
  return Promise.all(
    names.map(async (parent) => {
      const { subscription } = await subscriptions.getSubscription({ name: parent });
      const { health, condition: _, ...stored } = subscription!;
      // The field is optional, and "A webhook's `secret_url` is optional" is a listed break. Leaving it out means false.
      if (stored.destination.case === "webhook") stored.destination.value.secretUrl ??= false;
      const listed = (await deliveries.listDeliveries({ parent })).deliveries;
      return {
        stored,
        circuit: health?.circuit,
        deliveries: await Promise.all(
          listed.map(async ({ name }) => {
            const { delivery } = await deliveries.getDelivery({ name });
            const { waitingFor: _waiting, retryEffect: _effect, ...kept } = delivery!;
            return kept;
          }),
        ),
        recoveries: (await deliveries.listRecoveries({ parent })).recoveries,
      };
    }),
  );
}

import { type WeirClient, weirErrorOf } from "@weir/sdk";
import { WebhookFormat } from "@weir/sdk/deliveries";

import type { Events } from "./events.ts";
import { ORDER_PLACED } from "./orders.ts";

const filter = `type = "${ORDER_PLACED}"`;

/** Subscribes a URL to new orders, and returns the secret that signs its requests. */
export async function subscribeWebhook(
  { subscriptions }: WeirClient<Events>,
  id: string,
  url: string,
): Promise<string> {
  const webhook = { url, format: WebhookFormat.JSON };
  const subscription = { filter, destination: { case: "webhook", value: webhook } } as const;
  const created = await subscriptions
    .createSubscription({ subscriptionId: id, subscription })
    .catch(ignoreExisting);
  if (created !== undefined) return created.secret;

  // A secret is shown only once. A real service stores it; this one asks for a new one at every start.
  const name = `subscriptions/${id}`;
  await subscriptions.updateSubscription({
    subscription: { name, ...subscription },
    updateMask: { paths: ["webhook.url", "webhook.format"] },
  });
  return (await subscriptions.rotateSecret({ name, overlap: { seconds: 0n } })).secret;
}

/** Creates a queue of new orders, unless it exists. */
export async function subscribePull({ subscriptions }: WeirClient<Events>, id: string): Promise<void> {
  const subscription = { filter, destination: { case: "pull", value: {} } } as const;
  await subscriptions.createSubscription({ subscriptionId: id, subscription }).catch(ignoreExisting);
}

function ignoreExisting(error: unknown): undefined {
  if (weirErrorOf(error)?.reason !== "SUBSCRIPTION_EXISTS") throw error;
}

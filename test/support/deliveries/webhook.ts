import { randomBytes, randomUUID } from "node:crypto";
import { expect } from "vitest";

import { startReceiver } from "./receiver.ts";
import { postEvent } from "../server/post-event.ts";
import { createClients } from "../server/clients.ts";
import { type Weir } from "../weir.ts";

/** What a Weir needs to send webhooks to a test's receiver. */
export const WEBHOOK_SETTINGS: Readonly<Record<string, string>> = {
  WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
};

/** Creates a subscription, publishes an event for it, and waits for the webhook. */
export async function expectWebhook(weir: Pick<Weir, "baseUrl">, token: string): Promise<void> {
  await using receiver = await startReceiver();
  const id = randomUUID();
  await createClients(weir.baseUrl, token).subscriptions.createSubscription({
    subscriptionId: id,
    subscription: {
      filter: `source = "/${id}"`,
      destination: { case: "webhook", value: { url: receiver.url } },
    },
  });
  expect((await postEvent(weir, token, `/${id}`)).status).toBe(200);
  await expect.poll(() => receiver.requests).not.toEqual([]);
}

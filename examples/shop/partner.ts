import type { WeirClient } from "@weir/sdk";
import { verifyWebhook, WebhookError } from "@weir/sdk/webhook";

import type { Events } from "./events.ts";
import type { Route } from "./http.ts";
import { ORDER_PLACED } from "./orders.ts";

/** The partner's webhook. It checks the signature before it trusts the body, and confirms each order with an event. */
export function partnerWebhook(weir: WeirClient<Events>, secret: string): Route {
  return async (body, headers) => {
    try {
      const { type, data, webhookId } = await verifyWebhook<Events>({ headers, body }, { secret });
      if (type !== ORDER_PLACED) return [200, {}];
      await weir.publish({
        type: "com.example.shop.order.confirmed",
        source: "/partner",
        // A retry of the webhook has the same id, so the order is confirmed once.
        idempotencyKey: webhookId,
        data: { id: data.id },
      });
      console.log(`webhook  order ${data.id}: ${data.quantity} × ${data.item}, signature verified`);
      return [200, {}];
    } catch (error) {
      if (error instanceof WebhookError) return [401, { error: error.message }];
      throw error;
    }
  };
}

import { jsonBody } from "../openapi/curl.ts";
import { anyBytes, type RouteDoc } from "../openapi/routes.ts";

/** Describes POST /v1/inbound/{id}. */
export const inboundDoc: RouteDoc = () => ({
  operationId: "ReceiveWebhook",
  tag: {
    name: "Inbound webhooks",
    description: "Where providers such as Stripe and GitHub send their webhooks.",
  },
  summary: "Receive a provider's webhook",
  description:
    "Verifies the request with the source's scheme and secret, and publishes its body as an event. A wrong or missing signature gets 401, a body that is too large 413, a compressed one 415, and an unknown source 404. If the event log takes longer than the provider waits, the answer is 503. The path may end with a slash. Only a source for Meta also answers a GET, which is its handshake.",
  parameters: [
    { name: "id", in: "path", required: true, description: "The source's id.", schema: { type: "string" } },
  ],
  requestBody: { required: false, content: anyBytes("What the provider signed.") },
  responses: {
    200: {
      description:
        "The event log has the event. The body is empty, except for Twilio, and for a handshake, which is no event.",
    },
  },
  curl: { curl: ["-H 'X-Signature: SIGNATURE'", ...jsonBody({ id: "order-1", type: "order.paid" })] },
});

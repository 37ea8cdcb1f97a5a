import { originOf } from "../address-policy.ts";
import { type Driver } from "../driver.ts";
import { createEndpoint } from "./endpoint.ts";
import { checkExtraSecret } from "./extra-signature.ts";
import { requestConsent } from "./handshake.ts";
import { readWebhook, toWebhookMessage } from "./message.ts";
import { type WebhookSecrets } from "./secrets.ts";
import { addKey } from "./signing.ts";

/** Posts events to a URL, signed as in Standard Webhooks. */
export const webhookDriver: Driver<"webhook", WebhookSecrets> = {
  read: readWebhook,
  toMessage: toWebhookMessage,
  auditDetails: ({ oauth }) => ({ tokenOrigin: oauth && originOf(oauth.tokenUrl) }),
  describeSpan: ({ url }) => ({
    name: "POST",
    attributes: { "http.request.method": "POST", "url.full": originOf(url) },
  }),
  confirm: requestConsent,
  signing: { takesSecret: ({ signature }) => signature === "hmac", checkExtraSecret, addKey },
  createEndpoint,
};

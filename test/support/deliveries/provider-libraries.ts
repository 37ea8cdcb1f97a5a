import { verifyWebhook } from "@clerk/backend/webhooks";
import { verify } from "@octokit/webhooks-methods";
import { Paddle } from "@paddle/paddle-node-sdk";
import { ApiVersion, LogSeverity, shopifyApi } from "@shopify/shopify-api";
import "@shopify/shopify-api/adapters/web-api";
import { isValidSlackRequest } from "@slack/bolt";
import Stripe from "stripe";
import { Webhook } from "svix";

/** Whether a provider's own library accepts a request. The headers' names are in lower case. */
export type Accepts = (secret: string, headers: Record<string, string>, body: string) => Promise<boolean>;

const succeeds = (work: () => unknown): Promise<boolean> =>
  Promise.resolve()
    .then(work)
    .then(
      () => true,
      () => false,
    );

const requestOf = (headers: Record<string, string>, body: string): Request =>
  new Request("http://127.0.0.1/", { method: "POST", headers, body });

export const LIBRARIES: Readonly<
  Record<"svix" | "clerk" | "stripe" | "github" | "shopify" | "slack" | "paddle", Accepts>
> = {
  svix(secret, headers, body) {
    // It would fall back on the standard headers.
    const own = Object.entries(headers).filter(([name]) => name.startsWith("svix-"));
    return succeeds(() => new Webhook(secret).verify(body, Object.fromEntries(own)));
  },
  clerk: (signingSecret, headers, body) =>
    succeeds(() => verifyWebhook(requestOf(headers, body), { signingSecret })),
  stripe: (secret, headers, body) =>
    succeeds(() => Stripe.webhooks.constructEvent(body, headers["stripe-signature"]!, secret)),
  github: (secret, headers, body) => verify(secret, body, headers["x-hub-signature-256"]!),
  async shopify(apiSecretKey, headers, rawBody) {
    const { webhooks } = shopifyApi({
      apiKey: "key",
      apiSecretKey,
      apiVersion: ApiVersion.July25,
      hostName: "127.0.0.1",
      isEmbeddedApp: false,
      logger: { level: LogSeverity.Error },
    });
    const required = ["topic", "shop-domain", "api-version", "webhook-id"];
    const others = Object.fromEntries(required.map((name) => [`x-shopify-${name}`, "any"]));
    const rawRequest = requestOf({ ...others, ...headers }, rawBody);
    return (await webhooks.validate({ rawBody, rawRequest })).valid;
  },
  slack: async (signingSecret, headers, body) =>
    isValidSlackRequest({
      signingSecret,
      body,
      headers: {
        "x-slack-signature": headers["x-slack-signature"]!,
        "x-slack-request-timestamp": Number(headers["x-slack-request-timestamp"]),
      },
    }),
  paddle: (secret, headers, body) =>
    new Paddle("key").webhooks.isSignatureValid(body, secret, headers["paddle-signature"]!),
};

import { createHmac } from "node:crypto";
import { tmpdir } from "node:os";
import * as github from "@octokit/webhooks-methods";
import { Webhook } from "standardwebhooks";
import { Webhook as SvixWebhook } from "svix";
import { expect, onTestFinished, test } from "vitest";

import { type Received, startReceiver } from "../support/deliveries/receiver.ts";
import { LIBRARIES } from "../support/deliveries/provider-libraries.ts";
import { startCommand } from "../support/cli/command.ts";
import {
  bodyOf,
  HANDLER_SECRET,
  type Headers,
  PROVIDER_SECRET,
  stripeHeaders,
  useSources,
} from "../support/cli/sources.ts";
import { describeForwarding, type Ends } from "./forwarding.suite.ts";

const suite = useSources();
const { output, post, listenerOf } = suite;

function standardHeaders(prefix: string, id: string, body: string): Headers {
  const now = new Date();
  return {
    [`${prefix}-id`]: id,
    [`${prefix}-timestamp`]: String(Math.floor(now.getTime() / 1_000)),
    [`${prefix}-signature`]: new Webhook(PROVIDER_SECRET).sign(id, now, body),
  };
}

const hmac = (secret: string, text: string, encoding: "hex" | "base64", hash = "sha256"): string =>
  createHmac(hash, secret).update(text).digest(encoding);

const unixTime = (): string => String(Math.floor(Date.now() / 1_000));

const paddleSignature = (secret: string, time: string, body: string): string =>
  `ts=${time};h1=${hmac(secret, `${time}:${body}`, "hex")}`;

/** Shopify's library rejects a request that lacks one of these. */
const shopifyHeaders = (id: string): Headers => ({
  "x-shopify-webhook-id": id,
  "x-shopify-topic": "orders/create",
  "x-shopify-shop-domain": "acme.myshopify.com",
  "x-shopify-api-version": "2025-07",
  "x-shopify-name": "orders",
});

const newerShopifyHeaders = (id: string): Headers => ({
  "shopify-webhook-id": id,
  "shopify-event-id": id,
  "shopify-topic": "Product",
  "shopify-shop-domain": "acme.myshopify.com",
  "shopify-api-version": "2025-07",
  "shopify-action": "update",
});

const ENDS: Readonly<Record<string, Ends>> = {
  github: {
    provider: "github",
    sign: async (id, body) => ({
      "x-github-delivery": id,
      "x-github-event": "issues",
      "x-hub-signature-256": await github.sign(PROVIDER_SECRET, body),
    }),
    verify: (body, headers) => LIBRARIES.github(HANDLER_SECRET, headers, body),
    kept: {
      "x-github-delivery": "real",
      "x-github-event": "issues",
      "user-agent": "GitHub-Hookshot/weir",
      "x-hub-signature": `sha1=${hmac(HANDLER_SECRET, bodyOf("real"), "hex", "sha1")}`,
    },
  },
  shopify: {
    provider: "shopify",
    sign: (id, body) => ({
      ...shopifyHeaders(id),
      "x-shopify-hmac-sha256": hmac(PROVIDER_SECRET, body, "base64"),
    }),
    verify: (body, headers) => LIBRARIES.shopify(HANDLER_SECRET, headers, body),
    kept: shopifyHeaders("real"),
  },
  "newer-shopify": {
    provider: "shopify",
    sign: (id, body) => ({
      ...newerShopifyHeaders(id),
      "shopify-hmac-sha256": hmac(PROVIDER_SECRET, body, "base64"),
    }),
    verify: (body, headers) => LIBRARIES.shopify(HANDLER_SECRET, headers, body),
    kept: {
      ...newerShopifyHeaders("real"),
      "shopify-hmac-sha256": hmac(HANDLER_SECRET, bodyOf("real"), "base64"),
    },
  },
  slack: {
    provider: "slack",
    sign(_, body) {
      const time = unixTime();
      const signature = `v0=${hmac(PROVIDER_SECRET, `v0:${time}:${body}`, "hex")}`;
      return { "x-slack-request-timestamp": time, "x-slack-signature": signature, "x-slack-retry-num": "1" };
    },
    verify: (body, headers) =>
      headers["x-slack-signature"] ===
      `v0=${hmac(HANDLER_SECRET, `v0:${headers["x-slack-request-timestamp"]}:${body}`, "hex")}`,
    kept: { "x-slack-retry-num": "1" },
  },
  paddle: {
    provider: "paddle",
    sign: (_, body) => ({ "paddle-signature": paddleSignature(PROVIDER_SECRET, unixTime(), body) }),
    verify: (body, { "paddle-signature": header = "" }) =>
      header === paddleSignature(HANDLER_SECRET, /^ts=(\d+)/.exec(header)![1]!, body),
  },
  standard: {
    provider: "standard",
    sign: (id, body) => standardHeaders("webhook", id, body),
    verify: (body, headers) => new Webhook(HANDLER_SECRET).verify(body, headers),
  },
  svix: {
    provider: "svix",
    sign: (id, body) => standardHeaders("svix", id, body),
    verify(body, headers) {
      new SvixWebhook(HANDLER_SECRET).verify(body, headers);
      return headers["svix-signature"];
    },
    kept: { "svix-id": "real" },
  },
  custom: {
    provider:
      "custom --signature-header X-Sig --signature-value v=${signature} --signed-text ${timestamp}:${body} " +
      "--timestamp-header X-Time --signature-hash sha512 --signature-encoding base64 --id-from body:id",
    sign(_, body) {
      const time = unixTime();
      return { "x-time": time, "x-sig": `v=${hmac(PROVIDER_SECRET, `${time}:${body}`, "base64", "sha512")}` };
    },
    verify: (body, headers) =>
      headers["x-sig"] === `v=${hmac(HANDLER_SECRET, `${headers["x-time"]}:${body}`, "base64", "sha512")}`,
  },
  token: {
    provider: "token --signature-header X-Token --signature-value t=${signature} --id-from header:X-Id",
    sign: (id) => ({ "x-token": `t=${PROVIDER_SECRET}`, "x-id": id }),
    verify: (_, headers) => headers["x-token"] === `t=${HANDLER_SECRET}`,
    kept: { "x-id": "real" },
  },
};

describeForwarding(suite, ENDS);

test("a handler's 400 is retried, and rotate-secret replaces the secret that it checks", async () => {
  const isValid = ({ body, headers }: Received): Promise<boolean> =>
    LIBRARIES.stripe(HANDLER_SECRET, headers as Headers, String(body));
  await using handler = await startReceiver(async (request) => ((await isValid(request)) ? 204 : 400));
  await output("sources create rotated --provider stripe --secret-env PROVIDER_SECRET");
  await output(
    `subscriptions create rotated --source rotated --secret-env PROVIDER_SECRET --webhook ${handler.url} --retry-delays 1s,1s,1s,5s,5s,30s`,
  );
  expect(await post("rotated", bodyOf("real"), stripeHeaders(bodyOf("real")))).toBe(true);
  await expect.poll(() => handler.requests.length).toBeGreaterThan(0);

  await output("subscriptions rotate-secret rotated --secret-env HANDLER_SECRET --overlap 0");

  await expect.poll(() => isValid(handler.requests.at(-1)!)).toBe(true);
});

test("weir listen retries a handler's 400 too", async () => {
  await using handler = await startReceiver(() => (handler.requests.length === 1 ? 400 : 204));
  await output("sources create retried --provider stripe --secret-env PROVIDER_SECRET");
  const args = `listen --source retried --secret-env HANDLER_SECRET --forward-to ${handler.url}`;
  const listening = startCommand(args.split(" "), { cwd: tmpdir(), env: suite.env });
  onTestFinished(async () => {
    listening.kill("SIGINT");
    await listening.ended;
  });
  await expect.poll(() => listenerOf("retried")).toBeDefined();

  expect(await post("retried", bodyOf("real"), stripeHeaders(bodyOf("real")))).toBe(true);

  await expect.poll(() => handler.eventIds()).toEqual(["real", "real"]);
});

import { hash } from "node:crypto";
import { verify } from "@octokit/webhooks-methods";
import { expect } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { Signature, SubscriptionState, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { verifyWebhook } from "../../../sdk/webhook.ts";
import { type Received, type Receiver, startReceiver } from "../../support/deliveries/receiver.ts";
import { queueAt, startStandIn } from "../../support/deliveries/sqs-stand-in.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import { type Api, store } from "./api.ts";
import { eventually, type Kind } from "./kind.ts";
import { deliveryOf, LATE_RETRY, readSubscriptions, statesOf, subscribe } from "./subscriptions.ts";

/** Waits for a receiver's first request. */
export async function firstRequest(receiver: Receiver): Promise<Received> {
  await eventually(() => receiver.requests).toHaveProperty("0");
  return receiver.requests[0]!;
}

/** Publishes an event from `/SOURCE`, and returns the request that delivers it. */
async function deliver(api: Api, source: string, receiver: Receiver): Promise<Received> {
  await store(api, source, "new");
  return firstRequest(receiver);
}

export const webhooks: Kind = {
  name: "a paused webhook, with a rotated secret, a secret header and deliveries in every state",
  since: "0.2.0",
  async write({ api: old, stack }) {
    const name = "subscriptions/hook";
    const statuses: Record<string, number> = { delivered: 200, failed: 400, retrying: 500 };
    const receiver = stack.use(await startReceiver(({ eventId }) => statuses[eventId]));
    const headers = { authorization: "Bearer of the receiver" };
    const oldSecret = await subscribe(old, "hook", {
      ...LATE_RETRY,
      destination: { case: "webhook", value: { url: receiver.url, headers, maxInFlight: 3 } },
    });
    for (const id of Object.keys(statuses)) await store(old, "hook", id);
    const attempted = { delivered: "DELIVERED", failed: "FAILED", retrying: "RETRYING" };
    await eventually(() => statesOf(old, name)).toEqual(attempted);
    await old.subscriptions.pauseSubscription({ name });
    for (const id of ["cancelled", "pending"]) await store(old, "hook", id);
    await eventually(() => statesOf(old, name)).toHaveProperty("pending");
    await old.deliveries.cancelDelivery(await deliveryOf(old, name, "cancelled"));
    const { secret } = await old.subscriptions.rotateSecret({ name, overlap: { seconds: 3_600n } });
    return async ({ api }) => {
      expect(receiver.requests).toHaveLength(3);
      receiver.respond = () => 200;
      for (const id of ["failed", "retrying"])
        await api.deliveries.retryDelivery(await deliveryOf(api, name, id));
      await api.subscriptions.resumeSubscription({ name });
      await eventually(() => statesOf(api, name)).toEqual({
        cancelled: "CANCELLED",
        delivered: "DELIVERED",
        failed: "DELIVERED",
        pending: "DELIVERED",
        retrying: "DELIVERED",
      });
      expect(receiver.eventIds().slice(3).toSorted()).toEqual(["failed", "pending", "retrying"]);
      for (const request of receiver.requests.slice(3)) {
        expect(request.headers).toMatchObject(headers);
        for (const each of [oldSecret, secret]) await verifyWebhook(request, { secret: each });
      }
      // A receiver recognises a repeated delivery by this id.
      const retried = receiver.requests.filter(({ eventId }) => eventId === "retrying");
      expect(retried[1]!.headers["webhook-id"]).toBe(retried[0]!.headers["webhook-id"]);
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/hook"),
};

export const disabledWebhook: Kind = {
  name: "a disabled webhook that signs with Ed25519",
  since: "0.2.0",
  async write({ api: old, stack }) {
    const name = "subscriptions/gone";
    const receiver = stack.use(await startReceiver(() => 410));
    const value = { url: receiver.url, signature: Signature.ED25519, format: WebhookFormat.BINARY };
    await subscribe(old, "gone", { destination: { case: "webhook", value } });
    await store(old, "gone", "refused");
    const get = async () => (await old.subscriptions.getSubscription({ name })).subscription!;
    await eventually(get).toMatchObject({ state: SubscriptionState.DISABLED });
    const { publicKey } = (await get()).destination.value as { publicKey: string };
    return async ({ api }) => {
      receiver.respond = () => 200;
      await api.subscriptions.resumeSubscription({ name });
      await store(api, "gone", "new");
      await eventually(() => statesOf(api, name)).toMatchObject({ new: "DELIVERED" });
      await verifyWebhook(receiver.requests.at(-1)!, { secret: publicKey, format: "binary" });
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/gone"),
};

export const credentials: Kind = {
  name: "a webhook with a template, a secret URL and an OAuth client",
  since: "0.3.0",
  async write({ api: old, installation, stack, version }) {
    const receiver = stack.use(await startReceiver());
    const issuer = stack.use(
      await startReceiver((_, response) => {
        response.setHeader("content-type", "application/json");
        response.end(JSON.stringify({ access_token: "issued", token_type: "Bearer", expires_in: 3_600 }));
      }),
    );
    const value = {
      url: `${receiver.url}/secret-path`,
      secretUrl: true,
      format: WebhookFormat.TEMPLATE,
      template: '{"text": "Event ${id}"}',
      oauth: { tokenUrl: issuer.url, clientId: "weir", clientSecret: "client-secret" },
    };
    const secret = await subscribe(old, "oauth", { destination: { case: "webhook", value } });
    // Weir 0.3 has a kind of its own for such a webhook, and wraps the secrets of that kind in "version2".
    expect(
      await queryOnce(
        installation.databaseUrl,
        "select destination ->> 'kind' as kind from delivery.subscription where id = 'oauth'",
      ),
    ).toEqual([{ kind: version === "0.3.0" ? "webhook-v2" : "webhook" }]);
    return async ({ api }) => {
      const request = await deliver(api, "oauth", receiver);
      const { data } = await verifyWebhook(request, { secret, format: "template" });
      expect([data, request.path, request.headers.authorization]).toEqual([
        { text: "Event new" },
        "/hook/secret-path",
        "Bearer issued",
      ]);
      expect(issuer.requests.at(-1)!.headers.authorization).toBe(`Basic ${btoa("weir:client-secret")}`);
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/oauth"),
};

export const extraSignature: Kind = {
  name: "a webhook with a provider's signature and headers from the event",
  since: "0.4.0",
  async write({ api: old, stack }) {
    const receiver = stack.use(await startReceiver());
    const secret = hash("sha256", "the provider's secret");
    const value = {
      url: receiver.url,
      extraSignature: { scheme: { provider: Provider.GITHUB }, secret },
      eventHeaders: { "x-event": "${id}" },
    };
    await subscribe(old, "extra", { destination: { case: "webhook", value } });
    return async ({ api }) => {
      const { body, headers } = await deliver(api, "extra", receiver);
      const isSigned = await verify(secret, String(body), String(headers["x-hub-signature-256"]));
      expect([isSigned, headers["x-event"]]).toEqual([true, "new"]);
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/extra"),
};

export const queues: Kind = {
  name: "a subscription for Amazon SQS",
  since: "0.4.0",
  async write({ api: old, stack }) {
    const queue = stack.use(await startStandIn());
    await subscribe(old, "queue", { destination: queueAt(new URL("/123456789012/orders", queue.url).href) });
    return async ({ api }) => {
      const { headers } = await deliver(api, "queue", queue);
      expect(headers.authorization).toContain("Credential=AKIAOFTHEQUEUE/");
      await eventually(() => statesOf(api, "subscriptions/queue")).toEqual({ new: "DELIVERED" });
    };
  },
  read: (api) => readSubscriptions(api, "subscriptions/queue"),
};

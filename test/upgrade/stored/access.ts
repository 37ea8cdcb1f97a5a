import { Code } from "@connectrpc/connect";
import { expect } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { verifyWebhook } from "../../../sdk/webhook.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { isAtLeast } from "../../support/programs/released.ts";
import { fromGitHub, SECRET, statusOf } from "../../support/server/inbound.ts";
import { type Weir } from "../../support/weir.ts";
import { type Api, connect, eventName, idsOf, store } from "./api.ts";
import { eventually, type Kind } from "./kind.ts";
import { readSubscriptions } from "./subscriptions.ts";
import { firstRequest } from "./webhooks.ts";

const HOUR = { seconds: 3_600n };
const DENIED = { code: Code.PermissionDenied };
const UNKNOWN = { code: Code.Unauthenticated };

export const publishers: Kind = {
  name: "a publisher's API key or token, with its scopes",
  since: "0.1.0",
  async write({ api: old, weir: oldWeir, version }) {
    const scope = "events.write";
    const token = isAtLeast(version, "0.4.0")
      ? (await old.apiKeys.createApiKey({ apiKeyId: "publisher", apiKey: { scopes: [scope] } })).secret
      : await oldWeir.token({ scope });
    return async ({ api, weir }) => {
      const publisher = connect(weir.baseUrl, token);
      await store(publisher, "publisher", "with-key");
      expect(await idsOf(api, 'source = "/publisher"')).toEqual(["with-key"]);
      await expect(idsOf(publisher, "")).rejects.toMatchObject(DENIED);
    };
  },
};

export const revokedKey: Kind = {
  name: "a deleted API key",
  since: "0.4.0",
  async write({ api: old }) {
    const { apiKey, secret } = await old.apiKeys.createApiKey({
      apiKeyId: "leaked",
      apiKey: { scopes: ["events.read"] },
    });
    await old.apiKeys.deleteApiKey({ name: apiKey!.name });
    return ({ weir }) => expect(idsOf(connect(weir.baseUrl, secret), "")).rejects.toMatchObject(UNKNOWN);
  },
  read: ({ apiKeys }) => apiKeys.listApiKeys({}),
};

/** Describes a type, and lets tenants see its events. */
async function publishType({ eventTypes }: Api, type: string, schema = ""): Promise<void> {
  await eventTypes.updateEventType({
    eventType: { name: `eventTypes/${type}`, description: "An order was paid.", public: true, schema },
    updateMask: { paths: ["description", "public", "schema"] },
  });
}

export const eventTypes: Kind = {
  name: "an event type with a schema",
  since: "0.3.0",
  async write({ api: old }) {
    const type = "com.example.typed";
    await publishType(old, type, '{"type": "object", "required": ["total"]}');
    await store(old, "typed", "valid", { type, data: { total: 1 } });
    await store(old, "typed", "invalid", { type, data: {} });
    return async ({ api }) => {
      expect(await api.eventTypes.checkEvents({ name: `eventTypes/${type}` })).toMatchObject({
        checked: 2,
        examples: [{ event: eventName("typed", "invalid") }],
      });
    };
  },
  read: async (api) => {
    const { eventType } = await api.eventTypes.getEventType({ name: "eventTypes/com.example.typed" });
    const { recentCount: _, ...stored } = eventType!;
    return stored;
  },
};

const TENANT = "tenants/acme";

export const tenants: Kind = {
  name: "a tenant with its limits, tokens and webhook",
  since: "0.3.0",
  async write({ api: old, stack }) {
    const type = "com.example.public";
    await publishType(old, type);
    await old.tenants.updateTenant({
      tenant: { name: TENANT, displayName: "Acme", limits: { subscriptions: 7 } },
      updateMask: { paths: ["display_name", "limits"] },
    });
    const createToken = () => old.tenants.createTenantToken({ parent: TENANT, ttl: HOUR });
    const [kept, deleted] = [await createToken(), await createToken()];
    await old.tenants.deleteTenantToken({ name: deleted.token!.name });
    const storeFor = (api: Api, tenant: string, id: string) =>
      store(api, "tenants", id, { type, extensions: { tenant } });
    await storeFor(old, "acme", "own");
    await storeFor(old, "globex", "foreign");
    const receiver = stack.use(await startReceiver());
    const { secret } = await old.subscriptions.createSubscription({
      parent: TENANT,
      subscriptionId: "hook",
      subscription: { destination: { case: "webhook", value: { url: receiver.url } } },
    });
    return async ({ api, weir }) => {
      expect(await idsOf(connect(weir.baseUrl, kept.secret), "")).toEqual(["own"]);
      await expect(idsOf(connect(weir.baseUrl, deleted.secret), "")).rejects.toMatchObject(UNKNOWN);
      await storeFor(api, "globex", "new-foreign");
      await storeFor(api, "acme", "new-own");
      await verifyWebhook(await firstRequest(receiver), { secret });
      expect(receiver.eventIds()).toEqual(["new-own"]);
    };
  },
  async read(api) {
    const { displayName, limits } = (await api.tenants.getTenant({ name: TENANT })).tenant!;
    return [
      { displayName, limits },
      await api.tenants.listTenantTokens({ parent: TENANT }),
      await readSubscriptions(api, `${TENANT}/subscriptions/hook`),
    ];
  },
};

// The hash of such a token depends on its prefix, which differs from that of other tenants' tokens.
export const specialTenant: Kind = {
  name: "the token of a tenant whose id has special characters",
  since: "0.4.0",
  async write({ api: old }) {
    const type = "com.example.special";
    await publishType(old, type);
    await store(old, "special", "own", { type, extensions: { tenant: "auth0|17" } });
    const { secret } = await old.tenants.createTenantToken({ parent: "tenants/auth0%7C17", ttl: HOUR });
    return async ({ weir }) => expect(await idsOf(connect(weir.baseUrl, secret), "")).toEqual(["own"]);
  },
};

export const viewers: Kind = {
  name: "a viewer token",
  since: "0.6.0",
  async write({ api: old }) {
    const type = "com.example.viewed";
    await publishType(old, type);
    for (const id of ["shown", "hidden"])
      await store(old, "viewed", id, { type, subject: id, extensions: { tenant: "initech" } });
    const filter = 'subject = "shown"';
    const { secret } = await old.tenants.createViewerToken({ parent: "tenants/initech", filter, ttl: HOUR });
    return async ({ weir }) => expect(await idsOf(connect(weir.baseUrl, secret), "")).toEqual(["shown"]);
  },
};

export const sources: Kind = {
  name: "a webhook source with a rotated secret",
  since: "0.4.0",
  async write({ api: old, weir: oldWeir }) {
    const { source } = await old.sources.createSource({
      sourceId: "github",
      source: { description: "Pushes", scheme: { provider: Provider.GITHUB } },
      secret: SECRET,
    });
    const rotated = "the secret after the rotation";
    await old.sources.rotateSourceSecret({ name: source!.name, secret: rotated, overlap: HOUR });
    const { pathname } = new URL(source!.url, oldWeir.baseUrl);
    const send = async ({ baseUrl }: Weir, id: string, secret: string) =>
      statusOf({ url: baseUrl + pathname }, await fromGitHub(JSON.stringify({ id }), { id, secret }));
    const stored = (api: Api) => idsOf(api, 'type = "github.push"');
    await send(oldWeir, "redelivered", SECRET);
    await eventually(() => stored(old)).toEqual(["redelivered"]);
    return async ({ api, weir }) => {
      expect(await send(weir, "forged", "another secret")).toBe(401);
      expect(await send(weir, "redelivered", SECRET)).toBeLessThan(300);
      await send(weir, "with-new-secret", rotated);
      await send(weir, "with-old-secret", SECRET);
      await eventually(() => stored(api)).toEqual(["redelivered", "with-new-secret", "with-old-secret"]);
    };
  },
  async read(api) {
    // The URL has the server's port, and a server saves its counts of requests when it stops.
    const { source } = await api.sources.getSource({ name: "sources/github" });
    const { url: _url, urlWarning: _warning, health: _health, ...stored } = source!;
    return stored;
  },
};

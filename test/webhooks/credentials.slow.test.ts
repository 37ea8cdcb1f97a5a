import { createServer } from "node:https";
import { type TLSSocket } from "node:tls";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { AttemptOutcome, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Signature, type Webhook as WebhookMessage } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createCertificate } from "../support/certificate.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { listen, startTokenEndpoint } from "../support/deliveries/servers.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
});
afterAll(() => fixture[Symbol.asyncDispose]());

const [SERVER, CLIENT] = [createCertificate(), createCertificate()];
const TLS = { ca: SERVER.certificate, clientCertificate: CLIENT.certificate, clientKey: CLIENT.key };
const secretOf = (byte: number) => `whsec_${Buffer.alloc(24, byte).toString("base64")}`;
const oauthAt = ({ url }: Receiver) => ({ tokenUrl: url, clientId: "weir", clientSecret: "hunter2" });
const api = () => fixture.clients.subscriptions;
const test = async ({ name }: Pick<TestSubscription, "name">) =>
  (await api().testSubscription({ name })).attempt!;
const errorOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), weirErrorOf);
const fieldsOf = async (call: Promise<unknown>) =>
  (await errorOf(call))!.violations.map(({ field }) => field.replace("subscription.webhook.", ""));

async function update(
  { name }: TestSubscription,
  value: object,
  ...paths: string[]
): Promise<WebhookMessage> {
  const { subscription } = await api().updateSubscription({
    subscription: { name, destination: { case: "webhook", value } },
    updateMask: { paths: paths.map((path) => `webhook.${path}`) },
  });
  return subscription!.destination.value as WebhookMessage;
}

/** Answers 200 to the client certificate, and 403 to a request without it. */
const startMutualTls = () =>
  listen(
    createServer(
      {
        cert: SERVER.certificate,
        key: SERVER.key,
        ca: CLIENT.certificate,
        requestCert: true,
        rejectUnauthorized: false,
      },
      ({ socket }, response) => response.writeHead((socket as TLSSocket).authorized ? 200 : 403).end(),
    ),
    "https",
  );

/** Once the worker has delivered a later event elsewhere, it has had its chance to deliver this one. */
async function expectWaiting(hook: TestSubscription, eventId: string): Promise<void> {
  await hook.publish(eventId);
  await using receiver = await startReceiver();
  const other = await fixture.webhook({ url: receiver.url });
  await other.publish("later");
  await other.until("later", "DELIVERED");
  expect(await hook.delivery(eventId)).toMatchObject({ state: DeliveryState.PENDING, attempts: [] });
}

describe("moving in", () => {
  it("signs with an existing secret, given at creation or in a rotation", async () => {
    await using receiver = await startReceiver();
    const name = "subscriptions/moved";
    const create = (secret: string, signature: Signature = Signature.HMAC) =>
      api().createSubscription({
        subscriptionId: "moved",
        secret,
        subscription: {
          filter: "id = none",
          destination: { case: "webhook", value: { url: receiver.url, signature } },
        },
      });
    for (const bad of ["hunter2", "whsec_c2hvcnQ=", `${secretOf(1)}!`, secretOf(1).replace("whsec", "whsk")])
      expect(await fieldsOf(create(bad))).toEqual(["secret"]);
    expect(await fieldsOf(create(secretOf(1), Signature.ED25519))).toEqual(["secret"]);
    await create(secretOf(1));
    await test({ name });
    expect(await fieldsOf(api().rotateSecret({ name, secret: "hunter2" }))).toEqual(["secret"]);
    await api().rotateSecret({ name, secret: secretOf(2), overlap: millis(0) });
    await test({ name });
    for (const [index, { body, headers }] of receiver.requests.entries())
      new Webhook(secretOf(index + 1)).verify(body, headers as Record<string, string>);
    expect(receiver.requests).toHaveLength(2);
  });

  it("uses one OAuth token for many deliveries, and a renewal uses no attempt", async () => {
    await using issuer = await startTokenEndpoint();
    let valid = "Bearer token-1";
    await using receiver = await startReceiver(({ headers }) =>
      headers.authorization === valid ? 200 : 401,
    );
    const hook = await fixture.webhook({ url: receiver.url, oauth: oauthAt(issuer) });
    await hook.publish("a", "b");
    await Promise.all([hook.until("a", "DELIVERED"), hook.until("b", "DELIVERED")]);
    await api().updateSubscription({ subscription: { name: hook.name, description: "reloaded" } });
    valid = "Bearer token-2";
    await hook.publish("c");
    expect(await hook.until("c", "DELIVERED")).toMatchObject({ attempts: [{ httpStatus: 200 }] });
    expect([issuer.requests.length, receiver.requests.length]).toEqual([2, 4]);

    issuer.respond = () => 401;
    expect(await test(hook)).toMatchObject({ outcome: AttemptOutcome.RETRYABLE, httpStatus: 0 });
  });

  it("asks for the OAuth audience and resource, and keeps them through an update", async () => {
    await using issuer = await startTokenEndpoint();
    await using receiver = await startReceiver();
    const target = { audience: "https://api.example/a b", resource: "urn:orders" };
    const hook = await fixture.webhook({ url: receiver.url, oauth: { ...oauthAt(issuer), ...target } });
    expect((await update(hook, { oauth: { scope: "a" } }, "oauth.scope")).oauth).toMatchObject(target);
    expect((await test(hook)).httpStatus).toBe(200);
    expect(Object.fromEntries(new URLSearchParams(String(issuer.requests[0]!.body)))).toMatchObject(target);
  });

  it("trusts a CA and presents a certificate for that webhook only", async () => {
    using server = await startMutualTls();
    const { url } = server;
    const hook = await fixture.webhook({ url, tls: TLS });
    await hook.publish("a");
    await hook.until("a", "DELIVERED");
    expect((await test(hook)).httpStatus).toBe(200);
    expect((await test(await fixture.webhook({ url, tls: { ca: TLS.ca } }))).httpStatus).toBe(403);
    expect((await test(await fixture.webhook({ url }))).error).toContain("set the webhook's CA");
  });

  it("does not present the certificate to a token URL at another origin", async () => {
    using server = await startMutualTls();
    using issuer = await startMutualTls();
    const oauth = { tokenUrl: issuer.url, clientId: "weir", clientSecret: "hunter2" };
    expect((await test(await fixture.webhook({ url: server.url, tls: TLS, oauth }))).error).toContain(
      "returned 403",
    );
  });

  it("names every bad credential", async () => {
    const url = `https://${CLOSED_ADDRESS}/`;
    const oauth = { tokenUrl: "https://[::1]/", scope: "a\nb" };
    expect(await fieldsOf(fixture.webhook({ url, oauth, headers: { Authorization: "a" } }))).toEqual([
      "oauth.token_url",
      "oauth.client_id",
      "oauth.scope",
      "headers",
      "oauth.client_secret",
    ]);
    for (const [tls, field] of [
      [{ ca: "/etc/ca.pem" }, "tls.ca"],
      [{ ca: TLS.ca + TLS.ca.slice(0, 200) }, "tls.ca"],
      [{ ...TLS, clientCertificate: CLIENT.certificate + CLIENT.key }, "tls.client_certificate"],
      [{ clientKey: CLIENT.key }, "tls.client_certificate"],
      [{ ...TLS, clientKey: "" }, "tls.client_key"],
      [{ ...TLS, clientKey: SERVER.key }, "tls.client_key"],
    ] as const)
      expect(await fieldsOf(fixture.webhook({ url, tls }))).toEqual([field]);
    expect(await fieldsOf(fixture.webhook({ url: `http://${CLOSED_ADDRESS}/`, tls: TLS }))).toEqual(["tls"]);
  });

  it("shows only the origin of a secret URL, and keeps the rest through updates", async () => {
    await using receiver = await startReceiver(
      ({ path }, response) => void response.writeHead(404).end(`Cannot POST ${path}`),
    );
    const { origin } = new URL(receiver.url);
    const hook = await fixture.webhook({ url: `${origin}/T1/hunter2?key=hunter2`, secretUrl: true });
    const { subscription } = await api().getSubscription({ name: hook.name });
    expect(subscription!.destination.value).toMatchObject({ url: origin, secretUrl: true });
    await api().updateSubscription({ subscription: subscription!, updateMask: { paths: ["*"] } });
    await hook.publish("a");
    expect((await hook.until("a", "FAILED")).attempts).toMatchObject([
      { responsePreview: "Cannot POST /…?…" },
    ]);
    expect(receiver.requests).toMatchObject([{ path: "/T1/hunter2?key=hunter2" }]);

    expect(await update(hook, { url: `${origin}/new/hunter2` })).toMatchObject({ url: origin });
    expect(await fieldsOf(update(hook, { secretUrl: false }, "secret_url"))).toEqual(["url"]);
    await test(hook);
    expect(receiver.requests.at(-1)!.path).toBe("/new/hunter2");
    expect(await update(hook, { url: receiver.url, secretUrl: false }, "url", "secret_url")).toMatchObject({
      url: receiver.url,
    });
  });

  it("reveals a URL only to obey a choice, and never for a client that says nothing", async () => {
    const origin = `http://${CLOSED_ADDRESS}`;
    const secret = { url: origin, secretUrl: true };
    const hook = await fixture.webhook({ url: `${origin}/hunter2`, secretUrl: true });
    // A client of 0.13.0 names the field in its mask, and cannot send false.
    for (const url of [origin, `${origin}/hunter2`, `${origin}/hunter2?version=2`])
      expect(await update(hook, { url }, "url", "secret_url")).toMatchObject(secret);

    const url = `${origin}/?key=orders`;
    expect(await update(hook, { url, secretUrl: false }, "url", "secret_url")).toMatchObject({ url });
    expect(await update(hook, { url }, "url", "secret_url")).toMatchObject({ url });

    // The choice was for that URL, so a response that is sent back with another URL does not repeat it.
    const { subscription } = await api().getSubscription({ name: hook.name });
    Object.assign(subscription!.destination.value!, { url: `${origin}/?key=hunter2` });
    const changed = await api().updateSubscription({
      subscription: subscription!,
      updateMask: { paths: ["*"] },
    });
    expect(changed.subscription!.destination.value).toMatchObject(secret);
  });
});

it("hides the header values and the access token that a response repeats", async () => {
  await using issuer = await startTokenEndpoint({ access_token: "hunter2-token" });
  await using receiver = await startReceiver(
    ({ headers }, response) =>
      void response.writeHead(403).end(`Wrong: ${headers.authorization}, ${String(headers["x-key"])}`),
  );
  const headers = { "X-Key": "hunter2-key" };
  const hook = await fixture.webhook({ url: receiver.url, headers, oauth: oauthAt(issuer) });
  await hook.publish("a");
  const attempts = [...(await hook.until("a", "FAILED")).attempts, await test(hook)];
  expect(attempts).toMatchObject(Array(2).fill({ responsePreview: "Wrong: Bearer …, …" }));
});

describe("after a change of origin", () => {
  it("deliveries wait until each header is entered again or removed, and keep their signing secret", async () => {
    await using first = await startReceiver();
    await using second = await startReceiver();
    const hook = await fixture.webhook({
      url: first.url,
      headers: { "X-Key": "hunter2", "X-Old": "hunter2" },
    });
    expect((await update(hook, { url: `${first.url}/v2` })).missingCredentials).toEqual([]);
    await hook.publish("before");
    await hook.until("before", "DELIVERED");

    expect((await update(hook, { url: second.url })).missingCredentials.toSorted()).toEqual([
      "headers.X-Key",
      "headers.X-Old",
    ]);
    const { auditEntries } = await fixture.clients.audit.listAuditEntries({});
    expect(auditEntries[0]!.detail).toMatchObject({
      outcome: { origin: new URL(second.url).origin, previousOrigin: new URL(first.url).origin },
    });
    await api().resumeSubscription({ name: hook.name });
    await api().rotateSecret({ name: hook.name });
    expect(await errorOf(test(hook))).toMatchObject({ reason: "CREDENTIALS_MISSING" });
    const partly = await update(hook, { headers: { "x-key": "new", "X-Old": "" } });
    expect(partly.missingCredentials).toEqual(["headers.X-Old"]);
    await expectWaiting(hook, "a");

    expect((await update(hook, { headers: { "x-key": "" } })).missingCredentials).toEqual([]);
    await hook.until("a", "DELIVERED");
    const { headers, body } = second.requests[0]!;
    expect([second.requests.length, headers["x-key"], headers["x-old"]]).toEqual([1, "new", undefined]);
    new Webhook(hook.secret).verify(body, headers as Record<string, string>);
  });

  it("of the webhook or of its token URL, the client secret must be entered again", async () => {
    await using issuer = await startTokenEndpoint();
    await using otherIssuer = await startTokenEndpoint();
    await using first = await startReceiver();
    await using second = await startReceiver();
    const hook = await fixture.webhook({ url: first.url, oauth: oauthAt(issuer) });
    const missingAfter = async (value: object) => (await update(hook, value)).missingCredentials;
    expect(await missingAfter({ oauth: { tokenUrl: `${issuer.url}/v2`, scope: "a" } })).toEqual([]);
    expect(await missingAfter({ oauth: { tokenUrl: otherIssuer.url } })).toEqual(["oauth.client_secret"]);
    expect(await missingAfter({ oauth: { clientSecret: "new" } })).toEqual([]);
    expect(await missingAfter({ url: second.url })).toEqual(["oauth.client_secret"]);
    await expectWaiting(hook, "a");

    expect((await update(hook, {}, "oauth")).oauth).toBeUndefined();
    await hook.until("a", "DELIVERED");
    expect([issuer.requests, otherIssuer.requests, second.requests[0]!.headers.authorization]).toEqual([
      [],
      [],
      undefined,
    ]);
  });

  it("the client key must be entered again", async () => {
    using first = await startMutualTls();
    using second = await startMutualTls();
    const hook = await fixture.webhook({ url: first.url, tls: TLS });
    expect(await update(hook, { url: second.url })).toMatchObject({
      missingCredentials: ["tls.client_key"],
      tls: { ...TLS, clientKey: "" },
    });
    await update(hook, { tls: { clientKey: CLIENT.key } });
    expect((await test(hook)).httpStatus).toBe(200);
  });

  it("the handshake waits for the credentials too", async () => {
    const consenting = () =>
      startReceiver((_, response) => void response.writeHead(200, { "webhook-allowed-origin": "*" }).end());
    await using first = await consenting();
    await using second = await consenting();
    const hook = await fixture.webhook({ url: first.url, handshake: true, headers: { "X-Key": "hunter2" } });
    await update(hook, { url: second.url });
    await update(hook, { headers: { "X-Key": "new" } });
    expect(second.requests).toMatchObject([{ method: "OPTIONS", headers: { "x-key": "new" } }]);
  });
});

it("none of the credentials above is in a response, an audit entry, the log or a table", async () => {
  await using db = openDatabase(fixture.weir.databaseUrl);
  const seen = [
    await fixture.clients.audit.listAuditEntries({ pageSize: 200 }),
    await api().listSubscriptions({}),
    fixture.weir.log(),
    (await db.pool.query("select s::text, encode(secrets, 'escape') from delivery.subscription as s")).rows,
  ];
  const text = JSON.stringify(seen, (_, value) => (typeof value === "bigint" ? String(value) : value));
  const secrets = ["hunter2", CLIENT.key.split("\n")[2]!, secretOf(1).slice(6), secretOf(2).slice(6)];
  expect(secrets.filter((secret) => text.includes(secret))).toEqual([]);
});

/** @module-tag both-logs */
import { createHmac, hash } from "node:crypto";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { getHmac } from "@shopify/shopify-api/test-helpers";
import { Paddle } from "@paddle/paddle-node-sdk";
import { isValidSlackRequest } from "@slack/bolt";
import { Webhook as StandardWebhook } from "standardwebhooks";
import Stripe from "stripe";
import { Webhook as SvixWebhook } from "svix";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { Provider, SignatureEncoding, SignatureHash } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { type Clients, createClients, httpRejectionOf } from "../support/server/clients.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import {
  createSource,
  fromGitHub,
  PATIENT,
  post,
  rejectionsOf,
  SECRET,
  type Sent,
  statusOf,
  storedEvent,
  WITH_KEY,
} from "../support/server/inbound.ts";

let weir: Weir;
let operator: Clients;
beforeAll(async () => {
  // The limit on ids must not apply to sources.
  const env = { ...WITH_KEY, WEIR_WORKER_ROLES: "persist", WEIR_MAX_ID_SIZE: "4B" };
  weir = await startWeir({ serve: true, env });
  operator = createClients(weir.baseUrl, await weir.token());
});
afterAll(() => weir[Symbol.asyncDispose]());

const JSON_TYPE = { "content-type": "application/json" };
const FORM = "application/x-www-form-urlencoded";
const seconds = (): number => Math.floor(Date.now() / 1_000);
const hmac = (data: string | Uint8Array, secret = SECRET): string =>
  createHmac("sha256", secret).update(data).digest("hex");
const of = (provider: Provider) => ({ scheme: { provider } });

function fromStripe(body: string, timestamp = seconds()): Sent {
  const signature = Stripe.webhooks.generateTestHeaderString({ payload: body, secret: SECRET, timestamp });
  return { headers: { ...JSON_TYPE, "stripe-signature": signature }, body };
}

function fromStandard(prefix: string, signer: StandardWebhook | SvixWebhook, body: string): Sent {
  const at = seconds();
  const headers = {
    [`${prefix}-id`]: "msg_1",
    [`${prefix}-timestamp`]: String(at),
    [`${prefix}-signature`]: signer.sign("msg_1", new Date(at * 1_000), body),
  };
  return { headers: { ...JSON_TYPE, ...headers }, body };
}

// The libraries of Slack and Paddle cannot sign, so they confirm what is sent.
function fromSlack(body: string): Sent {
  const at = seconds();
  const headers = { "x-slack-signature": `v0=${hmac(`v0:${at}:${body}`)}`, "x-slack-request-timestamp": at };
  expect(isValidSlackRequest({ signingSecret: SECRET, body, headers })).toBe(true);
  return { headers: { ...JSON_TYPE, ...headers, "x-slack-request-timestamp": String(at) }, body };
}

async function fromPaddle(body: string): Promise<Sent> {
  // Ahead, because the library allows an age of only five seconds.
  const at = seconds() + 120;
  const signature = `ts=${at};h1=${hmac(`${at}:${body}`)}`;
  expect(await new Paddle("unused").webhooks.isSignatureValid(body, SECRET, signature)).toBe(true);
  return { headers: { ...JSON_TYPE, "paddle-signature": signature }, body };
}

function fromZoom(body: string, secret = SECRET): Sent {
  const at = String(Math.floor(Date.now() / 1_000));
  return {
    headers: { "x-zm-request-timestamp": at, "x-zm-signature": `v0=${hmac(`v0:${at}:${body}`, secret)}` },
    body,
  };
}

async function answerOf(sent: Promise<Response>): Promise<unknown[]> {
  const response = await sent;
  const { status, headers } = response;
  return [status, headers.get("content-type"), headers.get("x-content-type-options"), await response.text()];
}

const USER_CREATED = '{"type": "user.created", "data": {"id": "user_1"}}';

describe.concurrent("a request becomes an event, and with another body is rejected", () => {
  test.for([
    {
      name: "stripe",
      source: of(Provider.STRIPE),
      send: fromStripe,
      body: '{\n  "id": "evt_1", "created": 1326853478,\r\n "data": {"object": {"id": "in_1", "name": "Zoë \\u00e9"}}, "type": "invoice.paid"}\n',
      id: "evt_1",
      type: "stripe.invoice.paid",
      attributes: { subject: "in_1" },
    },
    {
      name: "github",
      source: of(Provider.GITHUB),
      send: (body: string) => fromGitHub(body, { id: "guid-1", event: "issues" }),
      body: '{"action": "opened", "repository": {"full_name": "acme/shop"}}',
      id: "guid-1",
      type: "github.issues.opened",
      attributes: { subject: "acme/shop", githubdelivery: "guid-1", githubevent: "issues" },
    },
    {
      name: "shopify",
      source: of(Provider.SHOPIFY),
      send: (body: string) => ({
        headers: {
          ...JSON_TYPE,
          "x-shopify-hmac-sha256": getHmac(body, SECRET),
          "x-shopify-webhook-id": "hook-1",
          "x-shopify-topic": "orders/create",
        },
        body,
      }),
      body: '{"id": 820982911946154508}',
      id: "hook-1",
      type: "shopify.orders.create",
      attributes: {
        subject: "820982911946154508",
        shopifywebhookid: "hook-1",
        shopifytopic: "orders/create",
      },
    },
    {
      name: "slack",
      source: of(Provider.SLACK),
      send: fromSlack,
      body: '{"type": "event_callback", "event_id": "Ev1", "event": {"type": "app_mention", "channel": "C1"}}',
      id: "Ev1",
      type: "slack.app_mention",
      attributes: { subject: "C1" },
    },
    {
      name: "paddle",
      source: of(Provider.PADDLE),
      send: fromPaddle,
      body: '{"event_id": "evt_2", "notification_id": "ntf_1", "event_type": "price.created", "data": {}}',
      id: "evt_2",
      type: "paddle.price.created",
      attributes: { partitionkey: "evt_2" },
    },
    {
      name: "standard",
      source: of(Provider.STANDARD),
      send: (body: string) => fromStandard("webhook", new StandardWebhook(SECRET), body),
      body: USER_CREATED,
      id: "msg_1",
      type: "from-standard.user.created",
      attributes: { subject: "user_1" },
    },
    {
      name: "svix",
      source: of(Provider.SVIX),
      send: (body: string) => fromStandard("svix", new SvixWebhook(SECRET), body),
      body: USER_CREATED,
      id: "msg_1",
      type: "from-svix.user.created",
      attributes: { subject: "user_1" },
    },
    {
      name: "custom",
      source: {
        scheme: {
          provider: Provider.CUSTOM,
          header: "X-Sig",
          value: "sha1(${signature})",
          signedText: "${body}$${timestamp}",
          timestampHeader: "X-Time",
          hash: SignatureHash.SHA1,
          encoding: SignatureEncoding.BASE64,
        },
        locations: { id: "header:X-Id", type: "body:type", subject: "body:data.id" },
      },
      send: (body: string) => {
        const at = String(seconds());
        const signature = createHmac("sha1", SECRET).update(`${body}$${at}`).digest("base64");
        return { headers: { ...JSON_TYPE, "x-sig": `sha1(${signature})`, "x-time": at, "x-id": "7" }, body };
      },
      body: USER_CREATED,
      id: "7",
      type: "from-custom.user.created",
      attributes: { subject: "user_1", providerid: "7" },
    },
  ])("from $name", async ({ name, source: settings, send, body, id, type, attributes }, { expect }) => {
    const source = await createSource(operator, `from-${name}`, settings);
    const request = await send(body);

    const forged = await post(source, { ...request, body: `${body} ` });
    expect(await httpRejectionOf(forged)).toMatchObject({ status: 401, reason: "SIGNATURE_MISMATCH" });
    expect(await statusOf(source, request)).toBe(200);

    expect(await storedEvent(operator, `from-${name}`, id)).toEqual({
      type,
      principal: source.name,
      attributes: { ...attributes, datacontenttype: "application/json" },
      body: Buffer.from(body),
    });
  });
});

describe.concurrent("a source", () => {
  const create = (id: string, provider: Provider): Promise<Source> =>
    createSource(operator, id, { scheme: { provider } });

  /** Waits until a source has counted these rejections, oldest first, and returns its health. */
  async function healthAfter({ name }: Source, reasons: readonly string[]): Promise<Source["health"]> {
    const rejections = await rejectionsOf(operator, name.split("/")[1]!, reasons.length);
    expect(rejections.map(({ reason }) => reason).toReversed()).toEqual(reasons);
    return (await operator.sources.getSource({ name })).source!.health;
  }

  test("accepts a trailing slash, and records another method, a longer path and a long query", async ({
    expect,
  }) => {
    const settings = { scheme: { provider: Provider.GITHUB }, keptQueryParameters: ["shop"] };
    const source = await createSource(operator, "paths", settings);
    const request = await fromGitHub("{}", { id: "1" });
    const long = "x".repeat(2_048);
    expect(await statusOf({ url: `${source.url}/?shop=7&other=${long}` }, request)).toBe(200);
    for (const method of ["GET", "PUT"]) {
      const response = await fetch(source.url, { method });
      expect([response.status, response.headers.get("allow"), await response.text()]).toEqual([
        405,
        "POST",
        expect.stringContaining(method),
      ]);
    }
    expect(await statusOf({ url: `${source.url}/github` }, request)).toBe(404);
    expect(await statusOf({ url: `${source.url}?shop=${long}` }, request)).toBe(413);

    await healthAfter(source, ["METHOD_NOT_ALLOWED", "METHOD_NOT_ALLOWED", "NOT_FOUND", "TOO_LARGE"]);
    expect((await storedEvent(operator, "paths", "1")).attributes).toMatchObject({
      providerquery: "shop=7",
    });
  });

  test("answers Slack's unsigned ssl_check, which is no event and no sign of health", async ({ expect }) => {
    const source = await create("ssl-check", Provider.SLACK);
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const body = "ssl_check=1&token=abc";
    expect(await answerOf(post(source, { headers, body }))).toEqual([
      200,
      "text/plain; charset=utf-8",
      "nosniff",
      "",
    ]);
    for (const other of ["ssl_check=2", body + "x".repeat(1_024)])
      expect(await statusOf(source, { headers, body: other })).toBe(401);

    const health = await healthAfter(source, ["SIGNATURE_MISSING", "SIGNATURE_MISSING"]);
    expect([health!.acceptedCount, health!.lastHandshakeTime]).toEqual([0n, undefined]);
  });

  test("echoes Meta's challenge only for its verify token, which outlasts a rotation", async ({ expect }) => {
    const source = await create("meta", Provider.META);
    await operator.sources.rotateSourceSecret({ name: source.name, secret: "next", overlap: {} });
    const get = (token: string): Promise<Response> => {
      const query = { "hub.mode": "subscribe", "hub.verify_token": token, "hub.challenge": "<b>1 2</b>" };
      return fetch(`${source.url}?${new URLSearchParams(query).toString()}`);
    };
    expect(await answerOf(get(source.verifyToken))).toEqual([
      200,
      "text/plain; charset=utf-8",
      "nosniff",
      "<b>1 2</b>",
    ]);
    for (const refused of [await get(""), await get("next")])
      expect(await httpRejectionOf(refused)).toMatchObject({ status: 403 });
    expect(await httpRejectionOf(await fetch(source.url))).toMatchObject({ status: 405 });
    const health = await healthAfter(source, [
      "HANDSHAKE_REJECTED",
      "HANDSHAKE_REJECTED",
      "METHOD_NOT_ALLOWED",
    ]);
    expect(health).toMatchObject({ acceptedCount: 0n, lastHandshakeTime: { seconds: expect.anything() } });

    const body = '{"object": "page", "entry": [{"id": "1", "time": 1}, {"id": "2", "time": 1}]}';
    expect(await statusOf(source, await fromGitHub(body, { secret: source.verifyToken }))).toBe(401);
    expect(await statusOf(source, await fromGitHub(body, { secret: "next" }))).toBe(200);
    expect(await storedEvent(operator, "meta", `sha256:${hash("sha256", body)}`)).toMatchObject({
      type: "meta.page",
    });
  });

  test("answers Zoom's challenge with the secret that signed it, but never with an event's signature", async ({
    expect,
  }) => {
    const source = await create("zoom", Provider.ZOOM);
    await operator.sources.rotateSourceSecret({ name: source.name, secret: "next" });
    const challenge = (plainToken?: string): string =>
      JSON.stringify({ event: "endpoint.url_validation", payload: { plainToken } });
    for (const secret of [SECRET, "next"]) {
      const answer = JSON.stringify({ plainToken: "abc", encryptedToken: hmac("abc", secret) });
      expect(await answerOf(post(source, fromZoom(challenge("abc"), secret)))).toEqual([
        200,
        "application/json",
        "nosniff",
        answer,
      ]);
    }
    expect(await statusOf(source, { headers: {}, body: challenge("abc") })).toBe(401);
    for (const token of ["v0:1:{}", undefined])
      expect(await statusOf(source, fromZoom(challenge(token)))).toBe(403);
    const health = await healthAfter(source, [
      "SIGNATURE_MISSING",
      "HANDSHAKE_REJECTED",
      "HANDSHAKE_REJECTED",
    ]);
    expect(health!.acceptedCount).toBe(0n);

    const body = '{"event": "meeting.started", "event_ts": 1, "payload": {"object": {"id": 85}}}';
    expect(await statusOf(source, fromZoom(body))).toBe(200);
    expect(await storedEvent(operator, "zoom", `sha256:${hash("sha256", body)}`)).toMatchObject({
      type: "zoom.meeting.started",
      attributes: { subject: "85" },
    });
  });

  test("accepts Shopify's newer header names", async ({ expect }) => {
    const source = await create("newer-names", Provider.SHOPIFY);
    const signature = createHmac("sha256", SECRET).update("{}").digest("base64");
    const headers = {
      "shopify-hmac-sha256": signature,
      "shopify-webhook-id": "1",
      "shopify-topic": "orders/paid",
    };
    expect(await statusOf(source, { headers, body: "{}" })).toBe(200);
    const stored = await storedEvent(operator, "newer-names", "1");
    expect(stored).toMatchObject({
      type: "shopify.orders.paid",
      attributes: { shopifytopic: "orders/paid" },
    });
    expect(JSON.stringify(stored)).not.toContain(signature);
  });

  const TOKEN = { provider: Provider.TOKEN, header: "Authorization", value: "Bearer ${signature}" };
  const authorization = `Bearer ${SECRET}`;

  test("stores a redelivery once, and shows another type with its id as a conflict", async ({ expect }) => {
    const source = await createSource(operator, "again", of(Provider.STRIPE));
    const first = '{"id": "evt_1", "type": "a", "data": {"object": {"id": "in_1"}}}';
    await post(source, fromStripe(first, seconds() - 60));
    await storedEvent(operator, "again", "evt_1");
    await post(source, fromStripe(first));
    await post(source, fromStripe(first.replace('"data"', '"pending_webhooks": 0, "data"')));
    // Their subjects put these in other partitions.
    const other = first.replace('"a"', '"b"');
    for (const n of [2, 3, 4, 5]) await post(source, fromStripe(other.replace("in_1", `in_${n}`)));

    await vi.waitFor(async () => {
      const name = formatEventName("/sources/again", "evt_1");
      const { stations } = await operator.search.getEventJourney({ name });
      const differs = stations.flatMap(({ station }) =>
        station.case === "duplicate" ? station.value.differs : [],
      );
      expect(differs.map(Number).toSorted((a, b) => a - b)).toEqual([0, 0, 1, 1, 1, 1]);
      const { health } = (await operator.sources.getSource({ name: source.name })).source!;
      expect(health).toMatchObject({ acceptedCount: 7n, rejectedCount: 0n, lastAcceptTime: {} });
    }, PATIENT);
    const { events } = await operator.search.searchEvents({ filter: 'principal = "sources/again"' });
    expect(events).toHaveLength(1);
    expect((await storedEvent(operator, "again", "evt_1")).body.toString()).toBe(first);
  });

  test("gives its events its own tenant, whatever a request says", async ({ expect }) => {
    const inner = '{"specversion": "1.0",  "id": "x", "source": "/x", "type": "x", "tenant": "other"}';
    for (const tenant of ["", "globex"]) {
      const source = await createSource(operator, `of${tenant}`, { ...of(Provider.GITHUB), tenant });
      const request = await fromGitHub(inner, { id: "1", type: "application/cloudevents+json" });
      const headers = { ...request.headers, tenant: "other", "ce-tenant": "other", "ce-specversion": "1.0" };
      await post({ url: `${source.url}?tenant=other` }, { headers, body: inner });

      const { attributes, body, type } = await storedEvent(operator, `of${tenant}`, "1");
      expect([attributes["tenant"], type, body.toString()]).toEqual([
        tenant || undefined,
        "github.push",
        inner,
      ]);
    }
  });

  test("stores a verified request whatever it contains", async ({ expect }) => {
    const locations = { id: "body:id", type: "body:type", subject: "body:subject" };
    const source = await createSource(operator, "odd", { scheme: TOKEN, locations });
    const long = "é".repeat(600);
    const cases: readonly [contentType: string, body: string | Buffer<ArrayBuffer>, ownId?: string][] = [
      ["application/json", ""],
      ["not a type", Buffer.from([0xff, 0x00, 0xfe])],
      ["application/json", '{"id": {}, "type": ["a"], "subject": null'],
      ["application/cloudevents-batch+json", '[{"id": "first", "type": "a"}]'],
      ["text/plain; charset=unheard-of", '{"id": "a\\u0000", "type": "b\\n", "subject": "\\ud800"}', "a\0"],
      ["application/json", JSON.stringify({ id: long, type: long, subject: long }), long],
    ];
    for (const [contentType, body, ownId] of cases) {
      expect(await statusOf(source, { headers: { authorization, "content-type": contentType }, body })).toBe(
        200,
      );
      const id = `sha256:${hash("sha256", ownId === undefined ? body : JSON.stringify(ownId))}`;
      expect(await storedEvent(operator, "odd", id)).toEqual({
        type: "odd.unknown",
        principal: "sources/odd",
        attributes: {
          partitionkey: id,
          datacontenttype: contentType.includes("/") ? contentType : undefined,
        },
        body: Buffer.from(body),
      });
    }
    for (const wrong of [authorization.slice(0, -1), `${authorization}${SECRET}`, SECRET])
      expect(await statusOf(source, { headers: { authorization: wrong }, body: "" })).toBe(401);
  });

  test("reads GitHub's JSON inside a form, and keeps the form", async ({ expect }) => {
    const source = await createSource(operator, "form");
    const payload = '{"action": "re opened&", "sender": {"login": "ann", "id": 7}}';
    const body = String(new URLSearchParams({ payload }));
    await post(source, await fromGitHub(body, { id: "1", event: "issues", type: FORM }));
    expect(await storedEvent(operator, "form", "1")).toMatchObject({
      type: "github.issues.re opened&",
      attributes: { datacontenttype: FORM },
      body: Buffer.from(body),
    });
    const ofPayload = `data.payload = ${JSON.stringify(payload)}`;
    for (const filter of ["data.sender.login = ann", "data.sender.id > 6", ofPayload])
      expect((await operator.search.searchEvents({ filter })).events, filter).toHaveLength(1);
  });

  test("answers Slack's challenge as plain text, only if it is signed", async ({ expect }) => {
    const source = await createSource(operator, "challenge", of(Provider.SLACK));
    const body = '{"type": "url_verification", "challenge": "<b>abc</b>"}';

    const unsigned = await post(source, { headers: JSON_TYPE, body });
    expect([unsigned.status, (await unsigned.text()).includes("abc")]).toEqual([401, false]);
    const signed = await post(source, fromSlack(body));
    expect(signed.headers.get("content-type")).toBe("text/plain; charset=utf-8");
    expect(await signed.text()).toBe("<b>abc</b>");
    await vi.waitFor(async () => {
      const { health } = (await operator.sources.getSource({ name: source.name })).source!;
      expect(health).toMatchObject({ acceptedCount: 0n, lastHandshakeTime: { seconds: expect.anything() } });
    }, PATIENT);
  });

  test("counts rejections by reason, and lists each with its likely cause", async ({ expect }) => {
    const source = await createSource(operator, "causes", of(Provider.STRIPE));
    const body = '{"id": "evt_1"}';
    for (const request of [
      { headers: {}, body },
      await fromGitHub(body),
      { headers: { "stripe-signature": "v1=00" }, body },
      { ...fromStripe("{}"), body },
      fromStripe(body, seconds() - 3_600),
    ])
      expect(await statusOf(source, request)).toBe(401);
    const large = JSON.stringify({ id: "evt_large", data: "x".repeat(2_000_000) });
    expect(await statusOf(source, fromStripe(large))).toBe(413);

    const rejections = await rejectionsOf(operator, "causes", 6);
    const rejected = (reason: string, cause: RegExp, deliveryId = "") => ({
      reason,
      likelyCause: expect.stringMatching(cause),
      deliveryId,
      verified: deliveryId !== "",
    });
    expect(rejections.toReversed()).toMatchObject([
      rejected("SIGNATURE_MISSING", /no secret is set/),
      rejected("SIGNATURE_MISSING", /should probably be GitHub/),
      rejected("SIGNATURE_MALFORMED", /does not have the form/),
      rejected("SIGNATURE_MISMATCH", /wrong secret/),
      rejected("TIME_OUT_OF_WINDOW", /36\d\d s old/),
      rejected("TOO_LARGE", /WEIR_MAX_EVENT_SIZE/, "evt_large"),
    ]);
    expect((await operator.sources.getSource({ name: source.name })).source!.health).toMatchObject({
      rejectedCounts: { SIGNATURE_MISSING: 2n, SIGNATURE_MISMATCH: 1n, TOO_LARGE: 1n },
      lastRejection: rejections[0],
    });
  });

  test("rejects a compressed body by name, whether it was signed before or after compressing", async ({
    expect,
  }) => {
    const source = await createSource(operator, "compressed");
    const body = gzipSync("{}");
    const { headers } = await fromGitHub("{}", { id: "1" });
    for (const signed of ["{}", body]) {
      const signature = { "x-hub-signature-256": `sha256=${hmac(signed)}`, "content-encoding": "gzip" };
      expect(await statusOf(source, { headers: { ...headers, ...signature }, body })).toBe(415);
    }
    const brotli = { headers: { ...headers, "content-encoding": "br" }, body: brotliCompressSync("{}") };
    expect(await statusOf(source, brotli)).toBe(415);
    const rejection = { reason: "UNSUPPORTED_MEDIA_TYPE", deliveryId: "1" };
    expect(await rejectionsOf(operator, "compressed", 3)).toMatchObject([rejection, rejection, rejection]);
    expect(
      await statusOf(source, { headers: { ...headers, "content-encoding": "Identity" }, body: "{}" }),
    ).toBe(200);
  });

  test("does not take a replay of a rejected request for the provider's, whatever its id", async ({
    expect,
  }) => {
    const source = await createSource(operator, "replayed");
    const { headers, body } = await fromGitHub("x".repeat(2_000_000), { id: "first" });
    const inUpperCase = `sha256=${hmac(body).toUpperCase()}`;
    for (const changed of [{}, { "x-github-delivery": "second", "x-hub-signature-256": inUpperCase }])
      expect(await statusOf(source, { headers: { ...headers, ...changed }, body })).toBe(413);
    expect(await rejectionsOf(operator, "replayed", 2)).toMatchObject([
      { reason: "TOO_LARGE", deliveryId: "second", verified: false },
      { reason: "TOO_LARGE", deliveryId: "first", verified: true },
    ]);
  });

  test(
    "keeps the rejection of a verified request, however many others follow",
    { tags: "slow" },
    async ({ expect }) => {
      const source = await createSource(operator, "flooded");
      // The second fits by itself, but not with its attributes.
      for (const size of [5_000_000, 1_048_570])
        expect(await statusOf(source, await fromGitHub("x".repeat(size), { id: `large-${size}` }))).toBe(413);
      const forged = await fromGitHub("{}", { secret: "wrong", id: `\té${"x".repeat(5_000)}` });
      for (const count of [152, 302]) {
        await Promise.all(Array.from({ length: 150 }, () => statusOf(source, forged)));
        await rejectionsOf(operator, "flooded", count);
      }

      const ids = (await rejectionsOf(operator, "flooded", 302)).map(({ deliveryId }) => deliveryId);
      expect(ids).toEqual([
        ...Array<string>(100).fill(`?${"x".repeat(127)}`),
        "large-1048570",
        "large-5000000",
      ]);
      expect(await statusOf(source, await fromGitHub("{}"))).toBe(200);
    },
  );
});

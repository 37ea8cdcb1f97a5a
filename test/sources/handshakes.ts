import { createHmac, hash } from "node:crypto";
import { expect, test } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { type Clients, httpRejectionOf } from "../support/server/clients.ts";
import {
  createSource,
  fromGitHub,
  post,
  rejectionsOf,
  SECRET,
  type Sent,
  statusOf,
  storedEvent,
} from "../support/server/inbound.ts";

const hmac = (text: string, secret = SECRET): string =>
  createHmac("sha256", secret).update(text).digest("hex");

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

/** Declares the tests of the requests to a source that are no ordinary POST of an event. */
export function describeHandshakes(clients: () => Clients): void {
  const create = (id: string, provider: Provider): Promise<Source> =>
    createSource(clients(), id, { scheme: { provider } });

  /** Waits until a source has counted these rejections, oldest first, and returns its health. */
  async function healthAfter({ name }: Source, reasons: readonly string[]): Promise<Source["health"]> {
    const rejections = await rejectionsOf(clients(), name.split("/")[1]!, reasons.length);
    expect(rejections.map(({ reason }) => reason).toReversed()).toEqual(reasons);
    return (await clients().sources.getSource({ name })).source!.health;
  }

  test("accepts a trailing slash, and records another method, a longer path and a long query", async ({
    expect,
  }) => {
    const settings = { scheme: { provider: Provider.GITHUB }, keptQueryParameters: ["shop"] };
    const source = await createSource(clients(), "paths", settings);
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
    expect((await storedEvent(clients(), "paths", "1")).attributes).toMatchObject({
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
    await clients().sources.rotateSourceSecret({ name: source.name, secret: "next", overlap: {} });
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
    expect(await storedEvent(clients(), "meta", `sha256:${hash("sha256", body)}`)).toMatchObject({
      type: "meta.page",
    });
  });

  test("answers Zoom's challenge with the secret that signed it, but never with an event's signature", async ({
    expect,
  }) => {
    const source = await create("zoom", Provider.ZOOM);
    await clients().sources.rotateSourceSecret({ name: source.name, secret: "next" });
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
    expect(await storedEvent(clients(), "zoom", `sha256:${hash("sha256", body)}`)).toMatchObject({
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
    const stored = await storedEvent(clients(), "newer-names", "1");
    expect(stored).toMatchObject({
      type: "shopify.orders.paid",
      attributes: { shopifytopic: "orders/paid" },
    });
    expect(JSON.stringify(stored)).not.toContain(signature);
  });
}

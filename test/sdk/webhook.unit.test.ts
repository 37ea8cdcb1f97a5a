import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { type AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import { describe, expect, test } from "vitest";

import { encodeHttpBinary } from "#core/cloudevents/http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type CloudEvent } from "#core/event.ts";
import { createRequestSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

import { type IncomingWebhook, type VerifyOptions, verifyWebhook, WebhookError } from "../../sdk/webhook.ts";

const HMAC = generateSigningKey("hmac");
const ED25519 = generateSigningKey("ed25519");
const { secret } = HMAC;

const ATTRIBUTES = {
  id: "1",
  source: "/shop",
  type: "paid",
  subject: "grün 100%",
  time: "2026-11-01T09:30:00+01:00",
};
const PLAIN = { webhookId: "msg_1", name: "events/%2Fshop:1", ...ATTRIBUTES, extensions: { region: "eu" } };

function eventWith(
  datacontenttype: string | undefined,
  payload: string | Uint8Array | undefined,
): CloudEvent {
  return {
    ...ATTRIBUTES,
    time: parseTimestamp(ATTRIBUTES.time),
    datacontenttype,
    dataschema: undefined,
    extensions: new Map([["region", "eu"]]),
    data: payload === undefined ? undefined : { bytes: Buffer.from(payload), protoType: undefined },
  };
}

interface Content {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer<ArrayBuffer>;
}

function encode(event: CloudEvent, format: "structured" | "json" | "binary"): Content {
  if (format === "binary") {
    const { headers, body } = encodeHttpBinary(event);
    return { headers: Object.fromEntries(headers), body: Buffer.from(body) };
  }
  const type = format === "json" ? "application/json" : STRUCTURED_JSON;
  return { headers: { "content-type": type }, body: Buffer.from(encodeStructuredJson(event)) };
}

function sign({ headers, body }: Content, secrets = [secret], ageSeconds = 0): Content {
  const time = Date.now() - ageSeconds * 1_000;
  const signed = secrets.map((each) =>
    Object.fromEntries(
      createRequestSigner({ keys: [{ secret: each }] })("msg_1", { headers: [], body }, time).headers,
    ),
  );
  const signatures = signed.map((each) => each["webhook-signature"]).join(" ");
  return { headers: { ...headers, ...signed[0], "webhook-signature": signatures }, body };
}

const ORDER = encode(eventWith("application/json", '{"amount":120}'), "json");
const VERIFIED = { ...PLAIN, data: { amount: 120 } };

function withHeaders({ headers, body }: Content, changed: Readonly<Record<string, string>>): Content {
  return { headers: { ...headers, ...changed }, body };
}

describe.each([
  ["HMAC", HMAC.secret, HMAC.secret],
  ["Ed25519", ED25519.secret, ED25519.publicKey!],
])("signed with %s", (_, signing, verifying) => {
  test.each(["structured", "json", "binary"] as const)(
    "the %s format gives the same plain event",
    async (format) => {
      for (const [type, payload, expected] of [
        ["application/json", '{"amount":120}', { data: { amount: 120 } }],
        ["application/json", '{"amount":120}\n', { data: { amount: 120 } }],
        [undefined, "[1]", { data: [1] }],
        ["application/json", "{oops", { dataText: "{oops" }],
        ["text/plain", "120", { dataText: "120" }],
        ["image/png", Uint8Array.of(0xff, 0), { dataBase64: "/wA=" }],
        [STRUCTURED_JSON, '{"id":"inner"}', { data: { id: "inner" } }],
        ["application/json", undefined, {}],
      ] as const) {
        const request = sign(encode(eventWith(type, payload), format), [signing]);
        const event = await verifyWebhook(request, { secret: verifying, format });
        const dataJson = "data" in expected ? payload : undefined;
        const hasUnsignedAttributes = "ce-id" in request.headers || undefined;
        expect(event).toEqual({
          ...PLAIN,
          datacontenttype: type,
          ...expected,
          dataJson,
          hasUnsignedAttributes,
        });
      }
    },
  );

  test("the template format gives the parsed body", async () => {
    const request = sign({ headers: {}, body: Buffer.from('{"id":1234567890123456789}') }, [signing]);
    expect(await verifyWebhook(request, { secret: verifying, format: "template" })).toEqual({
      webhookId: "msg_1",
      data: { id: "1234567890123456789" },
    });
  });

  test("a request that was changed, is not recent or has another key is rejected", async () => {
    const signed = sign(ORDER, [signing]);
    const others = [generateSigningKey("hmac").secret, generateSigningKey("ed25519").secret];
    const earlier = String(Number(signed.headers["webhook-timestamp"]) - 1);
    for (const [request, reason] of [
      [{ ...signed, body: Buffer.from(`${signed.body.toString()} `) }, "SIGNATURE_INVALID"],
      [withHeaders(signed, { "webhook-id": "msg_2" }), "SIGNATURE_INVALID"],
      [withHeaders(signed, { "webhook-timestamp": earlier }), "SIGNATURE_INVALID"],
      [withHeaders(signed, { "webhook-signature": "v1, v1a, v1,!! v1a,AAAA v2,AAAA" }), "SIGNATURE_INVALID"],
      [sign(ORDER, others), "SIGNATURE_INVALID"],
      [sign(ORDER, [signing], 3_600), "TIMESTAMP_OUT_OF_WINDOW"],
      [sign(ORDER, [signing], -3_600), "TIMESTAMP_OUT_OF_WINDOW"],
      [withHeaders(signed, { "webhook-timestamp": "soon" }), "HEADERS_INVALID"],
      [withHeaders(signed, { "webhook-id": "msg.1" }), "HEADERS_INVALID"],
      [ORDER, "HEADERS_INVALID"],
    ] as const) {
      const error = await verifyWebhook(request, { secret: verifying }).catch((caught: unknown) => caught);
      expect(error).toBeInstanceOf(WebhookError);
      expect(error).toMatchObject({ reason });
    }
  });

  test("during a rotation, any signature may match any of the secrets", async () => {
    const request = sign(ORDER, [generateSigningKey("hmac").secret, signing]);
    const secrets = [generateSigningKey("hmac").secret, verifying];
    expect(await verifyWebhook(request, { secret: secrets })).toMatchObject(VERIFIED);
  });
});

test("the reference library's signature is accepted, with a secret that lacks padding", async () => {
  const signature = new Webhook(secret).sign("msg_1", new Date(1e12), ORDER.body);
  const headers = {
    "Webhook-Id": "msg_1",
    "Webhook-Timestamp": ["1000000000"],
    "Webhook-Signature": signature,
  };
  const options = { secret: secret.replace("=", ""), toleranceMs: Infinity };
  expect(await verifyWebhook({ headers, body: ORDER.body.toString() }, options)).toMatchObject(VERIFIED);
});

test("unsigned headers cannot replace the attributes of a signed event", async () => {
  const { headers } = encode({ ...eventWith("application/json", ""), type: "refunded" }, "binary");
  await expect(verifyWebhook(withHeaders(sign(ORDER), headers), { secret })).rejects.toThrow(
    /has its attributes in ce- headers. Set the option format/,
  );
});

test("a Fetch request is read, up to a limit", async () => {
  const request = (): Request => new Request("http://localhost/", { method: "POST", ...sign(ORDER) });
  const used = request();
  expect(await verifyWebhook(used, { secret })).toMatchObject(VERIFIED);
  await expect(verifyWebhook(used, { secret })).rejects.toThrow(/has already been parsed/);
  await expect(verifyWebhook(request(), { secret, maxBodyBytes: 10 })).rejects.toMatchObject({
    reason: "TOO_LARGE",
  });
});

test("a request of Node.js is read, unless a body parser has consumed it", async () => {
  await using server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const receive = async (prepare: (request: IncomingMessage) => unknown): Promise<unknown> => {
    const sent = fetch(url, { method: "POST", ...sign(ORDER) });
    const [request, response] = await once(server, "request");
    await prepare(request);
    const result = await verifyWebhook(request, { secret }).catch(String);
    response.end();
    await sent;
    return result;
  };
  expect(await receive(() => {})).toMatchObject(VERIFIED);
  expect(await receive((request) => Object.assign(request, { body: {} }))).toMatchObject(VERIFIED);
  expect(await receive(buffer)).toMatch(/^TypeError: .*express\.raw/);
});

test.each<[string, Partial<IncomingWebhook>, object, RegExp]>([
  ["no secret", {}, { secret: undefined }, /secret must be/],
  ["an empty secret", {}, { secret: "whsec_" }, /secret must be/],
  ["an empty list of secrets", {}, { secret: [] }, /empty list/],
  ["a private key", {}, { secret: ED25519.secret }, /secret must be/],
  ["a tolerance that is not a number", {}, { toleranceMs: Number.NaN }, /positive numbers/],
  ["an unknown option", {}, { tolerance: 1 }, /tolerance/],
  ["an unknown format", {}, { format: "xml" }, /format must be/],
  ["a parsed body", { body: { amount: 120 } }, {}, /already been parsed/],
  ["a template read as an event", sign({ headers: {}, body: Buffer.from("{}") }), {}, /not a CloudEvent/],
])("%s is the receiver's mistake", async (_, request, options, message) => {
  const result = verifyWebhook({ ...sign(ORDER), ...request }, { secret, ...options } as VerifyOptions);
  await expect(result).rejects.toThrow(TypeError);
  await expect(result).rejects.toThrow(message);
});

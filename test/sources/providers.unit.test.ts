import crypto, { generateKeyPairSync, hash } from "node:crypto";
import { Webhook } from "standardwebhooks";
import { describe, expect, test } from "vitest";

import { checkKey } from "#core/signatures/key-pair.ts";
import { type ProviderName, PROVIDERS } from "#core/signatures/providers.ts";
import { createVerifier } from "#core/signatures/verify.ts";
import { createFinder, readRequest } from "#core/sources/event.ts";
import { withQuery } from "#core/sources/kept.ts";
import { isConflict } from "#core/store/conflict.ts";
import { createRequestSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

// The providers' libraries made or accepted these signatures. providers.release.test.ts runs the libraries themselves.

interface Request {
  readonly provider: ProviderName;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
  readonly secret: string;
}

const NOW = 1_700_000_000_000;
const SOURCE_URL = "https://hooks.example.com/v1/inbound/in";
const BASE = { url: SOURCE_URL, body: '{"id": "é"}', secret: "secret" };
const FORM_TYPE = { "content-type": "application/x-www-form-urlencoded" };

const form: Request = {
  ...BASE,
  provider: "twilio",
  url: `${SOURCE_URL}?b=2&a=1`,
  headers: { ...FORM_TYPE, "x-twilio-signature": "kQ8OKTY5e8dOw7saGeDFPEJmJOY=" },
  body: "To=%2B1555&Media=b&Body=%C3%A9+%26+%C3%BC=1&Empty=&Media=a",
};
const json: Request = {
  ...BASE,
  provider: "twilio",
  url: `${SOURCE_URL}?bodySHA256=1f0fb338e34ec30c28a0b16f27289d965c4518044721c12ef0c4eeb1bd43e20d`,
  headers: { "x-twilio-signature": "4qkzRIbCW+dhfHLBHfU+qekFPSQ=" },
};
const hubspot: Request = {
  ...BASE,
  provider: "hubspot",
  url: `${SOURCE_URL}?to=a@b`,
  headers: {
    "x-hubspot-signature-v3": "kZN79lb5QuZnAy7/NYv1XCJBPUWZjxAH3j4q0O5lvbQ=",
    "x-hubspot-request-timestamp": String(NOW),
  },
};
const square: Request = {
  ...BASE,
  provider: "square",
  headers: { "x-square-hmacsha256-signature": "8+kMX9L/c1DWvuOHROGeUl6nmQ/cEXATLSdxfVDsvG4=" },
};
const SENDGRID_TIME = "x-twilio-email-event-webhook-timestamp";
const sendgrid: Request = {
  ...BASE,
  provider: "sendgrid",
  secret:
    "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEsP/RwFoQhdE4FKtYI8S0Q7i0CqkMN9CsAZdXz4NQCNWkuV5U2582EXGiG4zvhrjcdUWS07Nkj67Ww/pZl9BqPg==",
  headers: {
    "x-twilio-email-event-webhook-signature":
      "MEQCIGX6HkpSLnNXYgiMc8VfR6iwC/jug8UvVkKSEQKJjuPhAiBfbs7psARvR9UKySSW9KG/lfVrVo5p1GmpYXaAysFmKw==",
    [SENDGRID_TIME]: "1700000000",
  },
};
const WITH_HMAC: Readonly<Record<string, Request>> = {
  "Twilio's form": form,
  "Twilio's form with SHA-256": {
    ...form,
    headers: {
      ...FORM_TYPE,
      "x-twilio-webhooks-signature-settings": "key=k,algorithm=HMAC_SHA256",
      "x-twilio-signature": "ARjlsCP33UcY69cRiRHCAblIXvdFfcogZ/wGn1IWUUw=",
    },
  },
  "Twilio's JSON": json,
  HubSpot: hubspot,
  Square: square,
  WorkOS: {
    ...BASE,
    provider: "workos",
    headers: {
      "workos-signature": `t=${NOW}, v1=8c94f243a9264a08c9601e676e2289d6af36e3d31b8439f06c55fffa381f407b`,
    },
  },
};

function verify({ provider, url, headers, body, secret }: Request, now = NOW): string {
  const header = (name: string): string | undefined => headers[name.toLowerCase()];
  const verification = createVerifier(
    PROVIDERS[provider].format,
    [secret],
    crypto,
  )({ method: "POST", url, header }, now);
  if ("reason" in verification) return verification.message;
  verification.update(Buffer.from(body));
  return verification.finish(() => Buffer.from(body))?.message ?? "verified";
}

/** Returns the request as a webhook signs it, in place of the signature that it has. */
function signed(request: Request): Request {
  const { provider, url, secret } = request;
  const own = [PROVIDERS[provider].format.header, PROVIDERS[provider].format.timestampHeader].map((name) =>
    name?.toLowerCase(),
  );
  const unsigned = Object.entries(request.headers).filter(([name]) => !own.includes(name));
  const secrets = { keys: [generateSigningKey("hmac")], extraKeys: [{ secret }] };
  const sign = createRequestSigner(secrets, { provider }, { url, fixedHeaders: new Map() });
  const { headers, query } = sign("msg_1", { headers: unsigned, body: Buffer.from(request.body) }, NOW);
  const lowerCase = Object.fromEntries(headers.map(([name, value]) => [name.toLowerCase(), value]));
  return { ...request, url: withQuery(url, query), headers: lowerCase };
}

test.each(Object.entries({ ...WITH_HMAC, SendGrid: sendgrid }))(
  "%s is verified, but not with another body",
  (_, request) => {
    expect(verify(request)).toBe("verified");
    expect(verify({ ...request, body: `${request.body}1` })).toMatch(/does not (match|have the hash)/);
  },
);

test.each(Object.entries(WITH_HMAC))("%s is signed as the provider does", (_, request) => {
  expect(signed(request)).toMatchObject(request);
});

describe("a signed URL", () => {
  test.each([form, json, hubspot, square])(
    "of $provider must match, and is shown without its query",
    (request) => {
      const message = verify({ ...request, url: request.url.replace("hooks.", "other.") });
      expect(message).toContain("Weir assumed https://other.example.com/v1/inbound/in");
      expect(message).not.toContain("?");
    },
  );

  test("of Twilio may gain or lose its port", () => {
    const headers = { ...FORM_TYPE, "x-twilio-signature": "wf6FVnbb/EouE1zX5F8tURfquB0=" };
    const withPort = (request: Request) => ({ ...request, url: request.url.replace(".com", ".com:8443") });
    expect([verify({ ...form, headers }), verify(withPort(form))]).toEqual(["verified", "verified"]);
    expect(verify(withPort(square))).toMatch(/does not match/);
  });

  test.each([
    ["name=O%27Brien", "name=O'Brien", true],
    ["name=O'Brien", "name=O%27Brien", true],
    ["name=a+b", "name=a%20b", true],
    ["a=x@y&b&a=%7e", "a=x%40y&a=~&b=", true],
    ["name=a%2Bb", "name=a%20b", false],
    ["name=a+b", "name=a%2Bb", false],
    ["a=1%26b%3D2", "a=1&b=2", false],
    ["__proto__=%ff%", "a=1", false],
  ])("of Twilio with ?%s may have been signed with ?%s: %s", (requested, asSigned, isValid) => {
    for (const base of [SOURCE_URL, SOURCE_URL.replace(".com", ".com:443")]) {
      const signature = crypto
        .createHmac("sha1", form.secret)
        .update(`${base}?${asSigned}To1`)
        .digest("base64");
      const request = {
        url: `${SOURCE_URL}?${requested}`,
        headers: { "x-twilio-signature": signature },
        body: "To=1",
      };
      expect(verify({ ...form, ...request })).toMatch(isValid ? /^verified/ : /does not match/);
    }
  });

  test("of HubSpot may have been decoded", () => {
    expect(verify({ ...hubspot, url: hubspot.url.replace("@", "%40") })).toBe("verified");
  });

  test("of Twilio gets the hash of a body that is no form", () => {
    expect(signed({ ...json, url: SOURCE_URL })).toMatchObject(json);
  });

  test("has no fragment", () => {
    expect(signed({ ...square, url: `${SOURCE_URL}#top` }).headers).toMatchObject(square.headers);
  });
});

test("Twilio's form is not sorted if it has too many fields", () => {
  expect(verify({ ...form, body: form.body + "&".repeat(995) })).toBe("verified");
  expect(verify({ ...form, body: form.body + "&".repeat(996) })).toMatch(/more than 1,000 fields/);
});

describe("GitLab's signing token", () => {
  const secret = `whsec_${Buffer.alloc(32, 1).toString("base64")}`;
  const headers = {
    "webhook-id": "k1",
    "webhook-timestamp": String(NOW / 1_000),
    "webhook-signature": new Webhook(secret).sign("k1", new Date(NOW), BASE.body),
  };
  const request: Request = { ...BASE, provider: "gitlab", secret, headers };

  test("covers the body and the time", () => {
    expect(verify(request)).toBe("verified");
    expect(verify({ ...request, body: "{}" })).toMatch(/does not match/);
    expect(verify({ ...request, secret: "a token" })).toMatch(/does not match/);
    expect(verify(request, NOW + 301_000)).toMatch(/301 s old/);
  });

  test("may come with a secret token, and the source may have either", () => {
    const both = { ...request, headers: { ...headers, "x-gitlab-token": "a token" } };
    expect([verify(both), verify({ ...both, secret: "a token" })]).toEqual(["verified", "verified"]);
    expect(verify({ ...both, secret: "another" })).toMatch(/does not match/);
  });
});

test.each([
  ["1.to.0", "b"],
  ["[1].to[0]", "b"],
  ["0.0", "member"],
  ["2.to.0", undefined],
  ["length", undefined],
  ["to.0", undefined],
])("in an array, the path %s finds %s", (path, value) => {
  const body = Buffer.from('[{"0": "member", "to": ["a"]}, {"to": ["b"]}]');
  expect(createFinder({ header: () => undefined, body })([`body:${path}`])).toBe(value);
});

describe("SendGrid", () => {
  const { format } = PROVIDERS.sendgrid;
  const pair = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const publicKey = pair.publicKey.export({ format: "pem", type: "spki" }) as string;
  const sec1 = pair.privateKey.export({ format: "pem", type: "sec1" }) as string;

  test("may retry with an old timestamp, none of whose digits can move to the body", () => {
    expect(verify(sendgrid, NOW + 86_400_000)).toBe("verified");
    const headers = { ...sendgrid.headers, [SENDGRID_TIME]: "170000000" };
    expect(verify({ ...sendgrid, headers, body: `0${sendgrid.body}` })).toMatch(/not a time in seconds/);
  });

  test("is not verified with another key, or by what is no signature", () => {
    const headers = { ...sendgrid.headers, [format.header.toLowerCase()]: "junk" };
    expect(verify({ ...sendgrid, secret: publicKey })).toMatch(/wrong public key/);
    expect(verify({ ...sendgrid, headers })).toMatch(/does not match/);
  });

  test.each([
    ["PEM", sec1],
    ["PEM on one line", sec1.replaceAll("\n", "")],
    [
      "PEM after its parameters",
      `-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n${sec1}`,
    ],
    ["base64 of PKCS #8", pair.privateKey.export({ format: "der", type: "pkcs8" }).toString("base64")],
  ])("is signed with a private key in %s", (_, secret) => {
    expect(checkKey(format, secret, "private", crypto)).toBeUndefined();
    expect(verify({ ...signed({ ...sendgrid, secret }), secret: publicKey })).toBe("verified");
  });

  test("takes neither the wrong half nor another curve", () => {
    const p384 = generateKeyPairSync("ec", { namedCurve: "P-384" }).publicKey.export({
      format: "pem",
      type: "spki",
    });
    for (const secret of [sec1, p384 as string, "whsec_AQID"])
      expect(checkKey(format, secret, "public", crypto)).toMatch(/^Give the provider's verification key/);
    expect(checkKey(format, publicKey, "private", crypto)).toMatch(/^Give a private/);
  });
});

const TWILIO = { ...FORM_TYPE, "i-twilio-idempotency-token": "t1" };

test.each<[ProviderName, Record<string, string>, string, string, string, string?]>([
  ["twilio", TWILIO, "MessageSid=SM1&MessageStatus=sent", "t1", "twilio.sent", "SM1"],
  ["twilio", TWILIO, "CallSid=CA1&RecordingStatus=completed", "t1", "twilio.recording.completed", "CA1"],
  ["twilio", TWILIO, "CallSid=CA1&RecordingStatus=absent&CallStatus=busy", "t1", "twilio.busy", "CA1"],
  [
    "twilio",
    TWILIO,
    "ConferenceSid=CF1&StatusCallbackEvent=conference-end",
    "t1",
    "twilio.conference-end",
    "CF1",
  ],
  [
    "gitlab",
    { "webhook-id": "signed", "idempotency-key": "changed" },
    '{"object_kind": "push"}',
    "signed",
    "gitlab.push",
  ],
  ["sendgrid", {}, '[{"sg_event_id": "1", "event": "open"}, {}]', "sha256:", "sendgrid.events"],
  ["hubspot", {}, '[{"eventId": 1}, {"eventId": 1}]', "sha256:", "hubspot.events"],
  [
    "linear",
    { "linear-delivery": "d1" },
    '{"webhookId": "w", "type": "Issue", "action": "create", "data": {"id": "i"}}',
    "d1",
    "linear.Issue.create",
    "i",
  ],
  [
    "workos",
    {},
    '{"id": "e1", "event": "user.created", "data": {"id": "u"}}',
    "e1",
    "workos.user.created",
    "u",
  ],
  [
    "square",
    {},
    '{"event_id": "e1", "type": "payment.updated", "data": {"id": "p"}}',
    "e1",
    "square.payment.updated",
    "p",
  ],
  [
    "gitlab",
    { "idempotency-key": "k1", "x-gitlab-event-uuid": "shared" },
    '{"object_kind": "issue", "object_attributes": {"action": "open"}, "project": {"path_with_namespace": "a/b"}}',
    "k1",
    "gitlab.issue.open",
    "a/b",
  ],
])("a request of %s becomes one event", (provider, headers, body, id, type, subject) => {
  const source = { id: "in", tenant: null, inbound: PROVIDERS[provider].inbound };
  const request = { header: (name: string) => headers[name.toLowerCase()], body: Buffer.from(body) };
  const parts = { ...request, find: createFinder(request), keptQuery: "" };
  expect(readRequest(source, parts, (data) => hash("sha256", data))).toMatchObject({
    event: { id: id === "sha256:" ? id + hash("sha256", body) : id, type, subject },
    missing: { id: false, type: false },
  });
});

describe("a request that HubSpot sends again", () => {
  function received(body: string, inbound = PROVIDERS.hubspot.inbound) {
    const request = { header: () => undefined, body: Buffer.from(body) };
    const parts = { ...request, find: createFinder(request), keptQuery: "" };
    const { event } = readRequest({ id: "in", tenant: null, inbound }, parts, (data) => hash("sha256", data));
    const position = { topic: "events", partition: 0, offset: 0n };
    return {
      event,
      principal: "sources/in",
      acceptTime: NOW,
      traceParent: undefined,
      traceState: undefined,
      position,
    };
  }
  const batch = (attempt: number, name = "Zoë"): string =>
    `[{"eventId":1,"attemptNumber":${attempt},"name":"${name}"}, {"eventId":2, "attemptNumber": ${attempt}}]`;

  test("has the id of its first attempt, which is the hash of that body, and is no conflict", () => {
    const first = received(batch(0));
    const tenth = received(batch(10));
    expect([first.event.id, tenth.event.id]).toEqual(Array(2).fill(`sha256:${hash("sha256", batch(0))}`));
    expect(String(tenth.event.data!.bytes)).toBe(batch(10));
    expect(isConflict(first, tenth, false)).toBe(false);
  });

  test.each([
    ["another value", batch(0), batch(1, "Zoe")],
    ["a nested property of that name", '[{"p":{"attemptNumber":1}}]', '[{"p":{"attemptNumber":2}}]'],
    ["a workflow's property of that name", '{"attemptNumber":1}', '{"attemptNumber":2}'],
    [
      "that name in a string",
      String.raw`[{"p":"\"attemptNumber\":1"}]`,
      String.raw`[{"p":"\"attemptNumber\":2"}]`,
    ],
  ])("differs from a request with %s", (_, one, other) => {
    expect(received(one).event.id).not.toBe(received(other).event.id);
  });

  test("is not mistaken for another request that has the same chosen id", () => {
    const inbound = { ...PROVIDERS.hubspot.inbound, id: ["body:0.eventId" as const] };
    const first = received(batch(0), inbound);
    const other = received(batch(0, "Ann"), inbound);
    expect(other.event.id).toBe(first.event.id);
    expect(isConflict(first, other, false)).toBe(true);
  });
});

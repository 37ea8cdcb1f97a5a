import { createHmac } from "node:crypto";
import { Webhook } from "standardwebhooks";
import { describe, expect, it } from "vitest";

import { type Scheme } from "#core/signatures/scheme.ts";
import { type WebhookSecrets } from "#destinations/webhook/secrets.ts";
import { createRequestSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

import { LIBRARIES } from "../support/deliveries/provider-libraries.ts";

const BODY = '{"type": "paid", "data": {"note": "grün $& ${timestamp}"}}\n';
const newSecret = (): string => generateSigningKey("hmac").secret;

function sign(
  scheme: Scheme,
  secrets: Pick<WebhookSecrets, "keys" | "extraKeys">,
  // Paddle's library rejects a timestamp that is five seconds old.
  now = Date.now() + 120_000,
): Record<string, string> {
  const target = { url: "https://example.com/in?a=1", fixedHeaders: new Map([["x-key", "k"]]) };
  const { headers } = createRequestSigner(secrets, scheme, target)(
    "msg_1",
    { headers: [], body: Buffer.from(BODY) },
    now,
  );
  return Object.fromEntries(headers.map(([name, value]) => [name.toLowerCase(), value]));
}

describe.each([
  { library: "svix", provider: "svix", inOverlap: "both" },
  { library: "clerk", provider: "svix", inOverlap: "both" },
  { library: "stripe", provider: "stripe", inOverlap: "both" },
  { library: "github", provider: "github", inOverlap: "old" },
  { library: "shopify", provider: "shopify", inOverlap: "old" },
  { library: "slack", provider: "slack", inOverlap: "old" },
  { library: "paddle", provider: "paddle", inOverlap: "old" },
] as const)("the library of $library", ({ library, provider, inOverlap }) => {
  const accepts = LIBRARIES[library];
  const signing = newSecret();
  const [old, current] = provider === "svix" ? [newSecret(), newSecret()] : ["old secret: grün", "1"];
  const keys = [{ secret: signing }];
  const accepted = (headers: Record<string, string>) =>
    Promise.all([signing, old, current].map((secret) => accepts(secret, headers, BODY)));

  it("accepts the signing secret's signature, but not of another body", async () => {
    const headers = sign({ provider }, { keys });
    expect(await accepted(headers)).toEqual([true, false, false]);
    expect(await accepts(signing, headers, BODY.trim())).toBe(false);
  });

  it("accepts only a secret of the signature's own, and the standard signature stays", async () => {
    const headers = sign({ provider }, { keys, extraKeys: [{ secret: old }] });
    expect(await accepted(headers)).toEqual([false, true, false]);
    expect(new Webhook(signing).verify(BODY, headers)).toMatchObject({ type: "paid" });
  });

  it(`accepts ${inOverlap === "both" ? "both secrets" : "the old secret"} in an overlap, and then the new one`, async () => {
    const expiresAt = Date.now() + 120_000;
    const secrets = { keys, extraKeys: [{ secret: current }, { secret: old, expiresAt }] };
    expect(await accepted(sign({ provider }, secrets, expiresAt - 1))).toEqual([
      false,
      true,
      inOverlap === "both",
    ]);
    expect(await accepted(sign({ provider }, secrets, expiresAt))).toEqual([false, false, true]);
  });
});

it("a custom scheme is signed as it is described", () => {
  const scheme: Scheme = {
    provider: "custom",
    header: "X-Acme-Signature",
    value: "t=${timestamp} hmac=${signature}",
    signedText: "${body}|${timestamp}",
    hash: "sha512",
    encoding: "base64",
    timestampHeader: "X-Acme-Time",
  };
  const secrets = { keys: [generateSigningKey("ed25519")], extraKeys: [{ secret: "whsec_plain" }] };
  expect(sign(scheme, secrets, 1_700_000_000_999)).toMatchObject({
    "webhook-signature": expect.stringMatching(/^v1a,/),
    "x-acme-time": "1700000000",
    "x-acme-signature": `t=1700000000 hmac=${createHmac("sha512", "whsec_plain").update(`${BODY}|1700000000`).digest("base64")}`,
  });
});

it("a custom scheme signs the request's method, URL and headers, and lists its signatures if it is told to", () => {
  const signedText =
    "${method} ${url} ${header.Host} ${header.X-Key} ${header.Webhook-Id} ${header.X-None} ${timestamp_ms} ${body}";
  const [current, old] = ["new", "old"].map((secret) =>
    createHmac("sha256", secret)
      .update(`POST https://example.com/in?a=1 example.com k msg_1  1700000000999 ${BODY}`)
      .digest("hex"),
  );
  const secrets = { keys: [generateSigningKey("hmac")], extraKeys: [{ secret: "new" }, { secret: "old" }] };
  const valueOf = (value: string) =>
    sign({ provider: "custom", header: "X-Sig", signedText, value }, secrets, 1_700_000_000_999)["x-sig"];
  expect(valueOf("t=${timestamp_ms};v1=${signature}")).toBe(`t=1700000000999;v1=${old}`);
  expect(valueOf("t=${timestamp_ms};v1=${signature};...")).toBe(`t=1700000000999;v1=${current};v1=${old}`);
});

import { expect, it } from "vitest";

import { PROVIDER_NAMES, type ProviderName, PROVIDERS } from "./providers.ts";
import { checkSecret, keyOf, readScheme, type SchemeMessage, toSchemeMessage } from "./scheme.ts";

function read(provider: ProviderName, fields: Partial<SchemeMessage> = {}) {
  const problems: string[] = [];
  const scheme = readScheme({ ...toSchemeMessage({ provider }), ...fields }, (field, problem) => {
    if (problem !== undefined) problems.push(`${field}: ${problem}`);
  });
  return { scheme, problems };
}

it("stores only the name of a named provider", () => {
  for (const provider of PROVIDER_NAMES.filter((name) => name !== "custom" && name !== "token"))
    expect(read(provider)).toEqual({ scheme: { provider }, problems: [] });
});

it("fills in a custom scheme's defaults", () => {
  const defaults = { signedText: "${body}", hash: "sha256", encoding: "hex", value: "${signature}" };
  expect(read("custom", { header: "X-Sig" })).toEqual({
    scheme: { provider: "custom", header: "X-Sig", ...defaults },
    problems: [],
  });
});

it("returns a custom scheme as it was given", () => {
  const fields = {
    header: "X-Sig",
    signedText: "${timestamp}\n${body}",
    hash: 2,
    encoding: 2,
    value: "v1 ${signature}",
    timestampHeader: "X-Time",
  };
  const { scheme, problems } = read("custom", fields);
  expect([scheme.hash, scheme.encoding, problems]).toEqual(["sha1", "base64", []]);
  expect(toSchemeMessage(scheme)).toMatchObject(fields);
});

it.each<[ProviderName, Partial<SchemeMessage>, RegExp]>([
  ["stripe", { provider: 0, header: "" }, /^provider: Choose one/],
  ["stripe", { provider: 99, header: "" }, /^provider: Choose one/],
  ["stripe", {}, /^header: Stripe does not use this/],
  ["token", { hash: 1 }, /^hash: .* does not use this/],
  ["token", { value: "${timestamp} ${signature}" }, /^value: The only placeholders/],
  ["custom", { header: "" }, /^header: Give a header name/],
  ["custom", { header: "X-Sig: 1" }, /^header: Give a header name/],
  ["custom", { value: "sha256=" }, /^value: Must contain \$\{signature\}/],
  ["custom", { value: "${signature}\r\nX: 1" }, /^value: Must be printable/],
  ["custom", { value: "${timestamp}${signature}" }, /^value: Put a separator/],
  [
    "custom",
    { signedText: "${timestamp}", timestampHeader: "X-Time" },
    /^signed_text: Must contain \$\{body\}/,
  ],
  ["custom", { signedText: "${body}${body}" }, /^signed_text: Use each placeholder only once/],
  ["custom", { signedText: "${host}${body}" }, /^signed_text: The only placeholders/],
  ["custom", { signedText: "${header.}${body}" }, /^signed_text: The only placeholders/],
  ["custom", { value: "${header.A}:${signature}" }, /^value: The only placeholders/],
  ["custom", { signedText: "${header.x-sig}${body}" }, /^signed_text: This signs one of the scheme's own/],
  ["custom", { signedText: "${timestamp_ms}${body}" }, /^timestamp_header: The timestamp is signed but/],
  [
    "custom",
    { signedText: "${timestamp_ms}${body}", value: "${timestamp},${signature}" },
    /^signed_text: A scheme has one timestamp/,
  ],
  [
    "custom",
    { value: "${timestamp},${timestamp_ms},${signature}" },
    /^signed_text: A scheme has one timestamp/,
  ],
  ["custom", { signedText: "${body} ${timestamp" }, /^signed_text: The only placeholders/],
  ["custom", { signedText: "${body}\0" }, /^signed_text: Must not contain a NUL/],
  ["custom", { signedText: "${body}".padEnd(257) }, /^signed_text: Must be at most 256/],
  [
    "custom",
    { signedText: "${timestamp}.${body}" },
    /^timestamp_header: The timestamp is signed but not sent/,
  ],
  ["custom", { timestampHeader: "x-sig" }, /^timestamp_header: This is the signature's header/],
  ["custom", { hash: 9 }, /^hash: Must be one of/],
  ["custom", { encoding: -1 }, /^encoding: Must be one of/],
])("rejects %s with %j", (provider, fields, problem) => {
  expect(read(provider, { header: "X-Sig", ...fields }).problems).toEqual([expect.stringMatching(problem)]);
});

it.each<Partial<SchemeMessage>>([
  { value: "${timestamp},${signature}" },
  { value: "${timestamp_ms},${signature}" },
  { value: "${signature},..." },
  { signedText: "${header.A}${header.B}${body}" },
])("accepts a custom scheme with %j", (fields) => {
  expect(read("custom", { header: "X-Sig", ...fields }).problems).toEqual([]);
});

it("decodes a Svix secret, with or without its prefix and padding, and takes Stripe's as text", () => {
  for (const secret of ["whsec_AQIDBA==", "whsec_AQIDBA", "AQIDBA=="])
    expect([...keyOf(PROVIDERS.svix.format, secret)!]).toEqual([1, 2, 3, 4]);
  expect(keyOf(PROVIDERS.stripe.format, "whsec_AQIDBA==")).toHaveLength(14);
});

it.each<[ProviderName, string, RegExp]>([
  ["github", "", /cannot be empty/],
  ["github", "ü".repeat(513), /longer than 1024 bytes/],
  ["github", "\ud800", /surrogate/],
  ["svix", "whsec_", /base64/],
  ["svix", "not base64!", /base64/],
  ["token", "a\nb", /printable ASCII/],
])("rejects a secret that %s cannot use (%#)", (provider, secret, problem) => {
  expect(checkSecret(PROVIDERS[provider].format, secret)).toMatch(problem);
});

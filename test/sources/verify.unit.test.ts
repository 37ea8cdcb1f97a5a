import crypto, { createHmac } from "node:crypto";
import { expect, test } from "vitest";
import { type SignatureFormat } from "#core/signatures/formats.ts";
import { PROVIDERS } from "#core/signatures/providers.ts";
import { createVerifier, type Unverified } from "#core/signatures/verify.ts";

const NOW = 1_700_000_000;
const BODY = "Hello, World!";
const hmac = (secret: string, text: string): string =>
  createHmac("sha256", secret).update(text).digest("hex");

/** Passes the body on one byte at a time. */
function problemOf(
  format: SignatureFormat,
  headers: Record<string, string>,
  secrets = ["new"],
  body = BODY,
): Unverified | undefined {
  const request = {
    method: "POST",
    url: "https://example.com/in?a=1",
    header: (name: string) => headers[name],
  };
  const verification = createVerifier(format, secrets, crypto)(request, NOW * 1_000);
  if ("reason" in verification) return verification;
  for (const byte of Buffer.from(body)) verification.update(Uint8Array.of(byte));
  return verification.finish(() => expect.unreachable());
}

function verify(format: SignatureFormat, value: string, secrets?: string[], body?: string): string {
  return problemOf(format, { [format.header]: value }, secrets, body)?.reason ?? "verified";
}

const [stripe, github] = [PROVIDERS.stripe.format, PROVIDERS.github.format];
const signed = hmac("new", `${NOW}.${BODY}`);

test.each([
  [-301, "TIME_OUT_OF_WINDOW"],
  [-300, "verified"],
  [300, "verified"],
  [301, "TIME_OUT_OF_WINDOW"],
])("a signed timestamp that is off by %i s: %s", (offset, result) => {
  expect(verify(stripe, `t=${NOW + offset},v1=${hmac("new", `${NOW + offset}.${BODY}`)}`)).toBe(result);
});

test.each([
  ["among others", `v0=00, v1=00, v1=${signed}, t=${NOW}`, "verified"],
  ["in upper case", `t=${NOW},v1=${signed.toUpperCase()}`, "verified"],
  ["of another version", `t=${NOW},v0=${signed}`, "SIGNATURE_MALFORMED"],
  ["cut short", `t=${NOW},v1=${signed.slice(0, -1)}`, "SIGNATURE_MISMATCH"],
  ["twice in a row", `t=${NOW},v1=${signed}${signed}`, "SIGNATURE_MISMATCH"],
  ["with another timestamp", `t=${NOW + 1},v1=${signed}`, "SIGNATURE_MISMATCH"],
  [
    "that is old, beside a new timestamp",
    `t=1,t=${NOW},v1=${hmac("new", `1.${BODY}`)}`,
    "TIME_OUT_OF_WINDOW",
  ],
])("a signature %s", (_, value, result) => {
  expect(verify(stripe, value)).toBe(result);
});

test("either secret verifies", () => {
  const results = ["new", "old", "older"].map((secret) =>
    verify(github, `sha256=${hmac(secret, BODY)}`, ["new", "old"]),
  );
  expect(results).toEqual(["verified", "verified", "SIGNATURE_MISMATCH"]);
});

test("a timestamp that is not signed is not checked", () => {
  const format = { ...github, value: "${timestamp}|${signature}", timestampHeader: "X-Time" };
  expect(verify(format, `1|${hmac("new", BODY)}`)).toBe("verified");
});

test("a digit cannot move from the body to the timestamp", () => {
  const format = { ...github, value: "${timestamp}|${signature}", signedText: "${body}${timestamp}" };
  const signature = hmac("new", `amount=100${NOW}`);
  expect(verify(format, `${NOW}|${signature}`, ["new"], "amount=100")).toBe("verified");
  expect(verify(format, `0${NOW}|${signature}`, ["new"], "amount=10")).toBe("SIGNATURE_MALFORMED");
});

test.each([
  ["t=${timestamp},v1=${signature}", `t=${NOW},v1=00,v1=${signed}`, "verified"],
  ["t=${timestamp},v1=${signature}", `t=${NOW},v1=${signed},v1=00`, "verified"],
  ["t=${timestamp},v1=${signature}", `t=${NOW},v1=00,v1=11`, "SIGNATURE_MISMATCH"],
  ["t=${timestamp},v1=${signature}", `t=${NOW},v0=${signed}`, "SIGNATURE_MALFORMED"],
  ["t=${timestamp}, v1=${signature}", `t=${NOW},v1=${signed}`, "verified"],
  ["v1=${signature};t=${timestamp}", `v1=00; v1=${signed}; t=${NOW}`, "verified"],
  ["${timestamp},${signature}", `${NOW},00 ${NOW},${signed}`, "verified"],
])("a custom value %s, and the header %s: %s", (value, given, result) => {
  expect(verify({ ...github, value, signedText: stripe.signedText }, given)).toBe(result);
});

test("a token is never a list of guesses", () => {
  const { format } = PROVIDERS.gitlab;
  expect([verify(format, "new"), verify(format, "old,new")]).toEqual(["verified", "SIGNATURE_MISMATCH"]);
});

test.each([
  ["${timestamp_ms}", NOW * 1_000 + 999, /^verified$/],
  ["${timestamp_ms}", (NOW - 301) * 1_000, /301 s old/],
  ["${timestamp}", NOW * 1_000, /in milliseconds, .* with \$\{timestamp_ms\} in place/],
  ["${timestamp_ms}", NOW, /in seconds, .* with \$\{timestamp\} in place/],
])("%s with the timestamp %i: %s", (placeholder, timestamp, cause) => {
  const format = { ...github, value: `${placeholder}|\${signature}`, signedText: `${placeholder}.\${body}` };
  const problem = problemOf(format, {
    [format.header]: `${timestamp}|${hmac("new", `${timestamp}.${BODY}`)}`,
  });
  expect(problem?.message ?? "verified").toMatch(cause);
});

test("the method, the URL and a header's bytes can be signed", () => {
  const format = { ...github, signedText: "${method} ${url} ${body} ${header.X-Shop}" };
  const headers = { [format.header]: `sha256=${hmac("new", `POST https://example.com/in?a=1 ${BODY} é`)}` };
  expect(problemOf(format, { ...headers, "X-Shop": Buffer.from("é").toString("latin1") })).toBeUndefined();
  expect(problemOf(format, { ...headers, "X-Shop": "e" })?.reason).toBe("SIGNATURE_MISMATCH");
  expect(problemOf(format, headers)?.message).toMatch(/^The signed header X-Shop is missing/);
});

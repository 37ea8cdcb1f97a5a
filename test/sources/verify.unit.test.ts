import { createHmac } from "node:crypto";
import { expect, test } from "vitest";
import { PROVIDERS, type SignatureFormat } from "#core/signatures/providers.ts";
import { createVerifier } from "#core/signatures/verify.ts";

const NOW = 1_700_000_000;
const BODY = "Hello, World!";
const hmac = (secret: string, text: string): string =>
  createHmac("sha256", secret).update(text).digest("hex");

/** Passes the body on one byte at a time. */
function verify(format: SignatureFormat, value: string, secrets = ["new"], body = BODY): string {
  const header = (name: string): string | undefined => (name === format.header ? value : undefined);
  const verification = createVerifier(format, secrets, createHmac)(header, NOW * 1_000);
  if ("reason" in verification) return verification.reason;
  for (const byte of Buffer.from(body)) verification.update(Uint8Array.of(byte));
  return verification.finish()?.reason ?? "verified";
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

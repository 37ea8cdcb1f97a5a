import { concatBytes, encodeUtf8 } from "../../lib/core/encoding/utf8.ts";
import { WebhookError } from "./error.ts";

// Standard Webhooks 1.0: https://www.standardwebhooks.com

/** Each signature costs a pass over the body. Weir sends one for each key of a rotation, which is far fewer. */
const MAX_SIGNATURES = 16;

/** The headers that authenticate a request. */
export interface Signed {
  readonly id: string;
  readonly timestamp: string;
  readonly signatures: readonly string[];
}

/** A key, and the prefix of the signatures that it can verify. */
export interface VerifyingKey {
  readonly prefix: string;
  readonly key: CryptoKey;
}

/** Imports `whsec_…` or `whpk_…`. Throws a TypeError, which does not quote the value, for anything else. */
export async function importKey(secret: unknown): Promise<VerifyingKey> {
  const [, kind, encoded = ""] = /^(whsec|whpk)_(.+)$/.exec(String(secret).trim()) ?? [];
  const bytes = decode(encoded);
  if (kind === "whsec" && bytes.length > 0) {
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    return {
      prefix: "v1,",
      key: await crypto.subtle.importKey("raw", bytes, algorithm, false, ["sign", "verify"]),
    };
  }
  if (kind === "whpk" && bytes.length === 32)
    return { prefix: "v1a,", key: await crypto.subtle.importKey("raw", bytes, "Ed25519", false, ["verify"]) };
  throw new TypeError("secret must be the subscription's secret (whsec_…) or public key (whpk_…).");
}

/** Reads the signature headers. Throws a WebhookError if one is missing, or if the timestamp is not recent. */
export function readSigned(headers: ReadonlyMap<string, string>, toleranceMs: number): Signed {
  const required = (name: string): string => {
    const value = headers.get(name);
    if (!value) throw new WebhookError("HEADERS_INVALID", `The request has no ${name} header.`);
    return value;
  };
  const id = required("webhook-id");
  const timestamp = required("webhook-timestamp");
  const signatures = required("webhook-signature").split(" ", MAX_SIGNATURES);
  // With a dot in either value, the start of a signed body could pass as part of a header.
  if (id.includes(".") || !/^\d{1,15}$/.test(timestamp)) {
    throw new WebhookError(
      "HEADERS_INVALID",
      "webhook-id must not contain a dot, and webhook-timestamp must be whole seconds since 1970.",
    );
  }
  const ageMs = Date.now() - Number(timestamp) * 1_000;
  if (Math.abs(ageMs) > toleranceMs) {
    throw new WebhookError(
      "TIMESTAMP_OUT_OF_WINDOW",
      `webhook-timestamp is ${Math.round(Math.abs(ageMs) / 1_000)} s in the ${ageMs > 0 ? "past" : "future"}. Unless the request is a replay, check the receiver's clock.`,
    );
  }
  return { id, timestamp, signatures };
}

/** Throws a WebhookError unless one of the keys verifies one of the signatures. */
export async function checkSignature(
  { id, timestamp, signatures }: Signed,
  body: Uint8Array,
  keys: readonly VerifyingKey[],
): Promise<void> {
  const content = signedContent(id, timestamp, body);
  for (const { prefix, key } of keys) {
    for (const signature of signatures.filter((each) => each.startsWith(prefix))) {
      const bytes = decode(signature.slice(prefix.length));
      // Some runtimes throw if a signature has the wrong length.
      if (await crypto.subtle.verify(key.algorithm, key, bytes, content).catch(() => false)) return;
    }
  }
  throw new WebhookError(
    "SIGNATURE_INVALID",
    "No signature matches. Check that the secret is this subscription's, and that the body is passed exactly as it was received.",
  );
}

/** The bytes that a signature covers. */
export function signedContent(id: string, timestamp: string, body: Uint8Array): Uint8Array<ArrayBuffer> {
  return concatBytes([encodeUtf8(`${id}.${timestamp}.`), body]);
}

/** Decodes base64 with or without padding, as other senders write their secrets. Invalid text gives no bytes. */
function decode(base64: string): Uint8Array<ArrayBuffer> {
  try {
    return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  } catch {
    return new Uint8Array();
  }
}

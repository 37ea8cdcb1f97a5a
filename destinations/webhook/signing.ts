import {
  createHmac,
  createPrivateKey,
  createSecretKey,
  generateKeyPairSync,
  randomBytes,
  sign,
} from "node:crypto";

import { type Result } from "#core/reason.ts";
import { type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { reject } from "#core/violations.ts";

import { type PlainWebhook } from "./secrets.ts";

// Standard Webhooks 1.0: https://www.standardwebhooks.com

/** A new signing key in the specification's text form. */
export interface GeneratedKey {
  /** `whsec_…` for HMAC, `whsk_…` for Ed25519. */
  readonly secret: string;
  /** `whpk_…`, for Ed25519. */
  readonly publicKey?: string;
}

export function generateSigningKey(scheme: WebhookDestination["signature"]): GeneratedKey {
  if (scheme === "hmac") return { secret: `whsec_${randomBytes(32).toString("base64")}` };
  const { privateKey } = generateKeyPairSync("ed25519");
  const publicKey = Buffer.from(privateKey.export({ format: "jwk" }).x!, "base64url");
  return {
    secret: `whsk_${privateKey.export({ format: "der", type: "pkcs8" }).toString("base64")}`,
    publicKey: `whpk_${publicKey.toString("base64")}`,
  };
}

/** Every key adds a signature to each request. */
const MAX_SIGNING_KEYS = 5;

/** Implements `Driver.signing.addKey`. */
export function addKey(
  { destination, secrets }: PlainWebhook,
  given: string,
  oldKeysExpireAt: number,
): Result<PlainWebhook & { readonly secret: string }> {
  const now = Date.now();
  const old = secrets.keys
    .map(({ secret, expiresAt = Infinity }) => ({ secret, expiresAt: Math.min(expiresAt, oldKeysExpireAt) }))
    .filter(({ expiresAt }) => expiresAt > now);
  if (old.length >= MAX_SIGNING_KEYS) {
    const description = `${MAX_SIGNING_KEYS} keys are already signing. Wait for one to expire, or rotate with an overlap of 0.`;
    return reject("", "TOO_MANY_SECRETS", description);
  }
  const { secret, publicKey } = given === "" ? generateSigningKey(destination.signature) : { secret: given };
  const value = {
    destination: { ...destination, publicKey },
    secrets: { ...secrets, keys: [{ secret }, ...old.filter((key) => key.secret !== secret)] },
    secret: publicKey === undefined ? secret : "",
  };
  return { ok: true, value };
}

/** Returns one entry of the `webhook-signature` header. `timestamp` is in seconds since 1970. */
export type Signer = (id: string, timestamp: number, body: Uint8Array) => string;

/** @param secret from {@link generateSigningKey}. */
export function createSigner(secret: string): Signer {
  const bytes = Buffer.from(secret.slice(secret.indexOf("_") + 1), "base64");
  if (secret.startsWith("whsec_")) {
    const key = createSecretKey(bytes);
    return (id, timestamp, body) =>
      `v1,${createHmac("sha256", key).update(`${id}.${timestamp}.`).update(body).digest("base64")}`;
  }
  const key = createPrivateKey({ key: bytes, format: "der", type: "pkcs8" });
  return (id, timestamp, body) =>
    `v1a,${sign(null, Buffer.concat([Buffer.from(`${id}.${timestamp}.`), body]), key).toString("base64")}`;
}

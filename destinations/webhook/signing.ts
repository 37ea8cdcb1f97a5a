import {
  createHmac,
  createPrivateKey,
  createSecretKey,
  generateKeyPairSync,
  hash,
  randomBytes,
  sign,
} from "node:crypto";

import { type WebhookDestination } from "#core/subscriptions/subscription.ts";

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

/**
 * The `webhook-id` of an event for a subscription. It is the same for every retry and recovery.
 *
 * @param occurredAt the event's time as stored, in microseconds since 1970.
 */
export function webhookId(subscriptionUid: string, source: string, id: string, occurredAt: bigint): string {
  return `msg_${hash("sha256", `${subscriptionUid}\0${source}\0${id}\0${occurredAt}`, "hex").slice(0, 32)}`;
}

import crypto, { createPrivateKey, generateKeyPairSync, randomBytes, sign } from "node:crypto";

import { type Result } from "#core/reason.ts";
import { type SignatureFormat } from "#core/signatures/formats.ts";
import { PROVIDERS } from "#core/signatures/providers.ts";
import { formatOf, type Scheme, withSecond } from "#core/signatures/scheme.ts";
import {
  createSigner,
  type Posting,
  type Signer,
  type Signing,
  withSignatures,
} from "#core/signatures/signer.ts";
import { type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { type WebhookContent } from "#core/subscriptions/webhook-content.ts";
import { reject } from "#core/violations.ts";

import { type NewSecrets } from "../driver.ts";
import { type PlainWebhook, type SigningKey, type WebhookSecrets } from "./secrets.ts";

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
  webhook: PlainWebhook,
  { secret: given, extraSecret = "" }: NewSecrets,
  oldKeysExpireAt: number,
): Result<PlainWebhook & { readonly secret: string }> {
  let { destination, secrets } = webhook;
  let shown = "";
  if (extraSecret !== "") {
    const extraKeys = rotated(secrets.extraKeys ?? secrets.keys, extraSecret, oldKeysExpireAt);
    if (!extraKeys.ok) return extraKeys;
    destination = { ...destination, extraSignature: { ...destination.extraSignature!, hasSecret: true } };
    secrets = { ...secrets, extraKeys: extraKeys.value };
  }
  if (extraSecret === "" || given !== "") {
    const { secret, publicKey } =
      given === "" ? generateSigningKey(destination.signature) : { secret: given };
    const keys = rotated(secrets.keys, secret, oldKeysExpireAt);
    if (!keys.ok) return keys;
    destination = { ...destination, publicKey };
    secrets = { ...secrets, keys: keys.value };
    if (publicKey === undefined) shown = secret;
  }
  return { ok: true, value: { destination, secrets, secret: shown } };
}

function rotated(keys: readonly SigningKey[], secret: string, oldKeysExpireAt: number): Result<SigningKey[]> {
  const now = Date.now();
  const old = keys
    .map(({ expiresAt = Infinity, ...key }) => ({ ...key, expiresAt: Math.min(expiresAt, oldKeysExpireAt) }))
    .filter(({ expiresAt }) => expiresAt > now);
  if (old.length >= MAX_SIGNING_KEYS) {
    const description = `${MAX_SIGNING_KEYS} keys are already signing. Wait for one to expire, or rotate with an overlap of 0.`;
    return reject("", "TOO_MANY_SECRETS", description);
  }
  return { ok: true, value: [{ secret }, ...old.filter((key) => key.secret !== secret)] };
}

/** Returns a request's content with its signatures. `now` is in milliseconds since 1970. */
export type RequestSigner = (id: string, content: WebhookContent, now: number) => WebhookContent;

const ED25519: SignatureFormat = { ...PROVIDERS.standard.format, value: "v1a,${signature}" };

/**
 * Signs as in Standard Webhooks, and in the extra scheme if there is one, with the keys that have not expired.
 *
 * @param target what the extra scheme may cover.
 */
export function createRequestSigner(
  { keys, extraKeys = keys }: Pick<WebhookSecrets, "keys" | "extraKeys">,
  extraScheme?: Scheme,
  target: Pick<Posting, "url" | "fixedHeaders"> = { url: "", fixedHeaders: new Map() },
): RequestSigner {
  const standard = keys[0]?.secret.startsWith("whsk_") ? ED25519 : PROVIDERS.standard.format;
  const signings = [signingAt(standard, keys)];
  if (extraScheme !== undefined)
    signings.push(...withSecond(formatOf(extraScheme)).map((format) => signingAt(format, extraKeys)));
  return (id, content, now) =>
    withSignatures(
      content,
      signings.map((at) => at(now)),
      { ...target, id, now },
      crypto,
    );
}

function signingAt(format: SignatureFormat, keys: readonly SigningKey[]): (now: number) => Signing {
  const all = keys.map(({ secret, expiresAt = Infinity }) => ({
    signer: format === ED25519 ? createEd25519Signer(secret) : createSigner(format, secret, crypto),
    expiresAt,
  }));
  return (now) => ({
    format,
    signers: all.filter(({ expiresAt }) => expiresAt > now).map(({ signer }) => signer),
  });
}

function createEd25519Signer(secret: string): Signer {
  const bytes = Buffer.from(secret.slice("whsk_".length), "base64");
  const key = createPrivateKey({ key: bytes, format: "der", type: "pkcs8" });
  return ({ id, timestamp, body }) =>
    sign(null, Buffer.concat([Buffer.from(`${id}.${timestamp}.`), body]), key).toString("base64");
}

import { createCipheriv, createDecipheriv, hash, randomBytes } from "node:crypto";

import { sourceName } from "#core/sources/name.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";

/** WEIR_SECRET_KEYS lacks the key that is needed. The message says what to do. */
export class SecretKeyError extends Error {
  override readonly name = "SecretKeyError";
}

/** Whose secrets they are: a subscription, by its id, or a source. */
export type Owner = string | { readonly source: string };

/** Encrypts secrets with the first key of WEIR_SECRET_KEYS and decrypts them with any. */
export interface Keyring {
  /**
   * @param owner is authenticated, so a ciphertext cannot be copied to another.
   * @throws SecretKeyError if there is no key.
   */
  encrypt(secrets: object, owner: Owner): Uint8Array;
  /** @throws SecretKeyError if no key fits. */
  decrypt(ciphertext: Uint8Array, owner: Owner): object;
  /** The bytes that start every ciphertext made with the first key; undefined if there is no key. */
  readonly currentKeyId: Uint8Array | undefined;
  /** The same for each key. They do not reveal the keys. */
  readonly keyIds: readonly Uint8Array[];
}

// A ciphertext is: key id, nonce, AES-256-GCM tag, encrypted JSON.
const KEY_ID_END = 8;
const NONCE_END = KEY_ID_END + 12;
const TAG_END = NONCE_END + 16;

/** @param keys 32 bytes each, in base64. */
export function createKeyring(keys: readonly string[]): Keyring {
  const ring = keys.map((text) => {
    const key = Buffer.from(text, "base64");
    return { key, id: hash("sha256", key, "buffer").subarray(0, KEY_ID_END) };
  });
  const [current] = ring;
  return {
    currentKeyId: current?.id,
    keyIds: ring.map(({ id }) => id),
    encrypt(secrets, owner) {
      if (current === undefined)
        throw new SecretKeyError(
          "Webhooks need a key to encrypt their secrets. Set WEIR_SECRET_KEYS on every server and worker, for example to the output of: openssl rand -base64 32",
        );
      const nonce = randomBytes(NONCE_END - KEY_ID_END);
      const cipher = createCipheriv("aes-256-gcm", current.key, nonce).setAAD(bytesOf(owner));
      const encrypted = Buffer.concat([cipher.update(JSON.stringify(secrets)), cipher.final()]);
      return Buffer.concat([current.id, nonce, cipher.getAuthTag(), encrypted]);
    },
    decrypt(ciphertext, owner) {
      const found = ring.find(({ id }) => id.equals(ciphertext.subarray(0, KEY_ID_END)));
      if (found === undefined)
        throw new SecretKeyError(
          `The secrets of ${ownerName(owner)} were encrypted with a key that is not in WEIR_SECRET_KEYS. Add that key again, or ${typeof owner === "string" ? "delete and recreate the subscription" : "rotate the source's secret"}.`,
        );
      const decipher = createDecipheriv("aes-256-gcm", found.key, ciphertext.subarray(KEY_ID_END, NONCE_END))
        .setAAD(bytesOf(owner))
        .setAuthTag(ciphertext.subarray(NONCE_END, TAG_END));
      const json = Buffer.concat([decipher.update(ciphertext.subarray(TAG_END)), decipher.final()]);
      // Weir 0.3 wraps the secrets of some webhooks.
      const parsed = JSON.parse(json.toString()) as { readonly version2?: object };
      return parsed.version2 ?? parsed;
    },
  };
}

/** The resource name of a subscription or source. */
export function ownerName(owner: Owner): string {
  return typeof owner === "string" ? formatSubscriptionName(owner) : sourceName(owner.source);
}

/** A source's name would not do: "sources/ID" is also the id of a subscription of the tenant "sources". */
function bytesOf(owner: Owner): Buffer {
  return Buffer.from(typeof owner === "string" ? owner : `source:${owner.source}`);
}

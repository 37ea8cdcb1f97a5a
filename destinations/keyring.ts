import { createCipheriv, createDecipheriv, hash, randomBytes } from "node:crypto";

import { formatSubscriptionName } from "#core/subscriptions/name.ts";

/** WEIR_SECRET_KEYS lacks the key that is needed. The message says what to do. */
export class SecretKeyError extends Error {
  override readonly name = "SecretKeyError";
}

/** Encrypts secrets with the first key of WEIR_SECRET_KEYS and decrypts them with any. */
export interface Keyring {
  /**
   * @param subscriptionId is authenticated, so a ciphertext cannot be copied to another subscription.
   * @throws SecretKeyError if there is no key.
   */
  encrypt(secrets: object, subscriptionId: string): Uint8Array;
  /** @throws SecretKeyError if no key fits. */
  decrypt(ciphertext: Uint8Array, subscriptionId: string): object;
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
    encrypt(secrets, subscriptionId) {
      if (current === undefined)
        throw new SecretKeyError(
          "Webhooks need a key to encrypt their secrets. Set WEIR_SECRET_KEYS on every server and worker, for example to the output of: openssl rand -base64 32",
        );
      const nonce = randomBytes(NONCE_END - KEY_ID_END);
      const cipher = createCipheriv("aes-256-gcm", current.key, nonce).setAAD(Buffer.from(subscriptionId));
      const encrypted = Buffer.concat([cipher.update(JSON.stringify(secrets)), cipher.final()]);
      return Buffer.concat([current.id, nonce, cipher.getAuthTag(), encrypted]);
    },
    decrypt(ciphertext, subscriptionId) {
      const found = ring.find(({ id }) => id.equals(ciphertext.subarray(0, KEY_ID_END)));
      if (found === undefined)
        throw new SecretKeyError(
          `The secrets of ${formatSubscriptionName(subscriptionId)} were encrypted with a key that is not in WEIR_SECRET_KEYS. Add that key again, or delete and recreate the subscription.`,
        );
      const decipher = createDecipheriv("aes-256-gcm", found.key, ciphertext.subarray(KEY_ID_END, NONCE_END))
        .setAAD(Buffer.from(subscriptionId))
        .setAuthTag(ciphertext.subarray(NONCE_END, TAG_END));
      const json = Buffer.concat([decipher.update(ciphertext.subarray(TAG_END)), decipher.final()]);
      // Weir 0.3 wraps the secrets of some webhooks.
      const parsed = JSON.parse(json.toString()) as { readonly version2?: object };
      return parsed.version2 ?? parsed;
    },
  };
}

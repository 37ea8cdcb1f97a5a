interface Updatable {
  update(data: string | Uint8Array): unknown;
}

interface Digest extends Updatable {
  digest(encoding: "hex" | "base64"): string;
}

/** One half of a key pair. */
export interface Key {
  readonly asymmetricKeyDetails?: { readonly namedCurve?: string | undefined } | undefined;
}

/** What signatures need of node:crypto, which this layer cannot import. */
export interface Crypto {
  createHash(hash: string): Digest;
  createHmac(hash: string, key: Uint8Array): Digest;
  createSign(hash: string): Updatable & { sign(key: unknown, encoding: "hex" | "base64"): string };
  createVerify(hash: string): Updatable & {
    verify(key: unknown, signature: string, encoding: "hex" | "base64"): boolean;
  };
  createPublicKey(key: unknown): Key;
  createPrivateKey(key: unknown): Key;
}

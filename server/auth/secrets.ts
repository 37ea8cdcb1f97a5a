import { hash, randomBytes } from "node:crypto";

// What the tokens that Weir issues have in common: API keys and tenant tokens.

/** A new token's secret, and the hash to store. */
export interface NewSecret {
  readonly secret: string;
  readonly hash: Uint8Array;
}

/** The hash of a secret, in hex. With 256 random bits, a secret needs no salt or slow hash. */
export function digestOf(secret: string): string {
  return hash("sha256", secret);
}

/** Makes a secret that starts with the prefix. */
export function createSecret(prefix: string): NewSecret {
  const secret = prefix + randomBytes(32).toString("hex");
  return { secret, hash: Buffer.from(digestOf(secret), "hex") };
}

/** Returns a function that finds the bearer token in an Authorization header, if the token starts with the prefix. */
export function secretReader(prefix: string): (header: string | null | undefined) => string | undefined {
  const bearer = new RegExp(`^Bearer +(${prefix}\\S*) *$`, "i");
  return (header) => bearer.exec(header ?? "")?.[1];
}

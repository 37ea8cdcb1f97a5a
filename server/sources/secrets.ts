import { randomBytes } from "node:crypto";
import { type ProviderName, PROVIDERS } from "#core/signatures/providers.ts";
import { hasHandshake } from "#core/sources/handshake.ts";
import { type Keyring, SecretKeyError } from "#destinations/keyring.ts";
import { type SourceRow } from "#postgres/sources/sources.ts";

/** What a source's row has in encrypted form. */
export interface SourceSecrets {
  readonly secret: string;
  /** Valid until the row's `oldSecretExpiresAt`. */
  readonly oldSecret?: string | undefined;
  /** The source has no secret yet. `secret` is then one that nobody knows, so no signature matches it. */
  readonly isPlaceholder?: true;
  /** For a provider whose handshake has one. */
  readonly verifyToken?: string | undefined;
}

/** Stands in for the secret of a source that has none yet. */
export function createPlaceholder(): SourceSecrets {
  return { secret: `whsec_${randomBytes(32).toString("base64")}`, isPlaceholder: true };
}

/** Returns a new verify token, if the provider's handshake has one. */
export function createVerifyToken(provider: ProviderName): string | undefined {
  return hasHandshake(PROVIDERS[provider].inbound, "verify token")
    ? randomBytes(16).toString("hex")
    : undefined;
}

/** Returns a source's secrets, or undefined if the keyring lacks their key. */
export function decryptSecrets(keyring: Keyring, { id, secrets }: SourceRow): SourceSecrets | undefined {
  try {
    return keyring.decrypt(secrets, { source: id }) as SourceSecrets;
  } catch (error) {
    if (error instanceof SecretKeyError) return undefined;
    throw error;
  }
}

/** Whether a source's previous secret is valid at this time, in milliseconds since 1970. */
export function isRotating({ oldSecretExpiresAt }: SourceRow, now: number): boolean {
  return oldSecretExpiresAt !== null && now * 1_000 < oldSecretExpiresAt;
}

import { type Keyring, SecretKeyError } from "#destinations/keyring.ts";
import { type SourceRow } from "#postgres/sources/sources.ts";

/** What a source's row has in encrypted form. */
export interface SourceSecrets {
  readonly secret: string;
  /** Valid until the row's `oldSecretExpiresAt`. */
  readonly oldSecret?: string | undefined;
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

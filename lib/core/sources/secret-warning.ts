import { PROVIDER_NAMES } from "../signatures/providers.ts";
import { checkSigningSecret, SIGNING_SECRET_RULE } from "../subscriptions/signing-secret.ts";

/**
 * Returns what to know about a source's secret, if anything. The text never contains the secret.
 *
 * @param provider a value of the enum Provider.
 */
export function warnOfSecret(provider: number, secret: string): string | undefined {
  if (
    PROVIDER_NAMES[provider - 1] !== "standard" ||
    secret === "" ||
    checkSigningSecret(secret) === undefined
  )
    return undefined;
  return `The source accepts this secret, but a subscription that forwards it would not. That needs ${SIGNING_SECRET_RULE}, so give the handler such a secret.`;
}

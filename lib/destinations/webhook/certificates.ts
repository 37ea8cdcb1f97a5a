import { createPrivateKey, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";

const MAX_PEM_BYTES = 65_536;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

const MAX_TENANT_KEY_BITS = 4_096;
/** A little more than such a key has. A longer one has oversized exponents, which are as slow as a large modulus. */
const MAX_TENANT_KEY_BYTES = 2_500;

/** Returns why a text is not a list of certificates in PEM, or undefined if it is one. */
export function checkCertificates(pem: string): string | undefined {
  if (pem.length > MAX_PEM_BYTES) return `The PEM is longer than ${MAX_PEM_BYTES} bytes.`;
  // Certificates are shown to everyone who can read the subscription.
  if (pem.includes("PRIVATE KEY")) return "This contains a private key. Give only certificates here.";
  const blocks = pem.match(CERTIFICATE) ?? [];
  const isValid =
    blocks.length > 0 &&
    blocks.length === pem.split("-----BEGIN ").length - 1 &&
    !pem.includes("\0") &&
    pem.isWellFormed() &&
    blocks.every((block) => failureOf(() => new X509Certificate(block)) === undefined);
  return isValid ? undefined : 'Give certificates in PEM, each starting with "-----BEGIN CERTIFICATE-----".';
}

/** Returns why a private key cannot be used with a valid certificate, or undefined if it can. */
export function checkClientKey(key: string, certificate: string): string | undefined {
  if (key.length > MAX_PEM_BYTES || failureOf(() => createPrivateKey(key)) !== undefined)
    return "Give a private key in PEM, without a passphrase.";
  if (!new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key)))
    return "The key does not belong to the first certificate of the client.";
  const failure = failureOf(() => createSecureContext({ key, cert: certificate }));
  return failure && `TLS cannot use this key and certificate: ${failure}`;
}

/**
 * Returns why a usable private key is too slow for a tenant's webhook, or undefined if it is not. Each connection signs
 * with it on the thread that sends everyone's webhooks, and twice the bits take eight times as long.
 */
export function checkTenantKey(pem: string): string | undefined {
  const key = createPrivateKey(pem);
  if (!["rsa", "rsa-pss", "dsa"].includes(key.asymmetricKeyType!)) return undefined;
  const isSmall =
    key.export({ type: "pkcs8", format: "der" }).length <= MAX_TENANT_KEY_BYTES &&
    key.asymmetricKeyDetails!.modulusLength! <= MAX_TENANT_KEY_BITS;
  return isSmall
    ? undefined
    : `The key is too large. Use an EC key, or RSA with at most ${MAX_TENANT_KEY_BITS} bits.`;
}

function failureOf(work: () => unknown): string | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

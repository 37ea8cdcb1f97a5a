import { createPrivateKey, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";

const MAX_PEM_BYTES = 65_536;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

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
    return "The key does not belong to the first certificate in client_certificate.";
  const failure = failureOf(() => createSecureContext({ key, cert: certificate }));
  return failure && `TLS cannot use this key and certificate: ${failure}`;
}

function failureOf(work: () => unknown): string | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

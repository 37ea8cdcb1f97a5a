/** OpenSSL's messages for a certificate chain that does not end at a trusted authority. */
const UNTRUSTED = /self[- ]signed certificate|unable to (verify the first|get (local )?issuer) certificate/;

/** Whether an error's text says that the peer's certificate authority is not trusted. */
export function isUntrustedCertificate(message: string): boolean {
  return UNTRUSTED.test(message);
}

/** OpenSSL's messages for a certificate chain that does not end at a trusted authority. */
const UNTRUSTED = /self[- ]signed certificate|unable to (verify the first|get (local )?issuer) certificate/;
const [BEGIN, END] = ["-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----"];

/** Whether an error's text says that the peer's certificate authority is not trusted. */
export function isUntrustedCertificate(message: string): boolean {
  return UNTRUSTED.test(message);
}

/** Whether a PostgreSQL URL's `sslmode` verifies nothing, even with an authority. `isLibpq` is its parameter `uselibpqcompat`. */
export function skipsVerification(mode: string | undefined, isLibpq: boolean): boolean {
  return mode === "disable" || mode === (isLibpq ? "prefer" : "no-verify");
}

/** What {@link readCertificates} accepts. It follows a setting's name. */
export const CERTIFICATES_RULE =
  "must be the whole text of one or more certificates, each from -----BEGIN CERTIFICATE----- on, and not a file name";

/**
 * Returns one or more certificates as proper PEM, or "" if any is damaged. Their line breaks may be written as \n or as spaces,
 * as one-line fields leave them.
 *
 * @param Certificate parses one, as `X509Certificate` of Node.js does.
 */
export function readCertificates(
  text: string,
  Certificate: new (pem: string) => { toString(): string },
): string {
  const blocks = text
    .replaceAll(/\\[nr]/g, "")
    .split(BEGIN)
    .slice(1);
  try {
    // TLS would skip a damaged certificate, and all that follow it, without an error.
    return blocks
      .map((block) => block.split("-")[0]!.replaceAll(/\s/g, ""))
      .map((base64) => new Certificate(`${BEGIN}\n${base64.replaceAll(/.{1,64}/g, "$&\n")}${END}`).toString())
      .join("");
  } catch {
    return "";
  }
}

import { isUntrustedCertificate } from "#core/tls.ts";

/** What to tell the owner of a webhook, by the pattern of an error's code or, where TLS hides the code, its message. */
const EXPLANATIONS: readonly (readonly [pattern: RegExp, explanation: string])[] = [
  [/^CERT_HAS_EXPIRED/, "The endpoint's certificate has expired. Renew it."],
  [/^CERT_NOT_YET_VALID/, "The endpoint's certificate is not valid yet. Check its dates and Weir's clock."],
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID/,
    "The endpoint's certificate is for another host name. Correct the URL or the certificate.",
  ],
  [
    /^UNABLE_TO_VERIFY_LEAF_SIGNATURE/,
    "The endpoint's certificate is not from a trusted authority, or the endpoint does not send its intermediate certificates. Serve the full chain, or set the webhook's CA.",
  ],
  [/alert certificate required/, "The endpoint requires a client certificate. Add one to the webhook."],
  [
    /alert (unknown ca|bad certificate|certificate (expired|revoked|unknown)|unsupported certificate)/,
    "The endpoint rejected the webhook's client certificate. Check its issuer and dates.",
  ],
  [
    /wrong version number|packet length too long/,
    "The endpoint does not speak TLS on this port. Check the URL's scheme and port.",
  ],
  [
    /alert protocol version|unsupported protocol/,
    "The endpoint offers no TLS version that Weir accepts. Enable TLS 1.2 or newer on it.",
  ],
  [
    /alert handshake failure/,
    "The endpoint refused the TLS handshake. It may require a client certificate, or share no cipher with Weir.",
  ],
  [/before secure TLS connection/, "The endpoint closed the connection during the TLS handshake."],
  [/^HPE_HEADER_OVERFLOW/, "The response's headers are longer than 64 KiB."],
  [/^HPE_/, "The response is not valid HTTP. Check the URL's scheme and port."],
];

/** Whether the other side closed or reset the connection. */
export function isClosedByPeer({ code }: NodeJS.ErrnoException): boolean {
  return code === "ECONNRESET" || code === "EPIPE";
}

/** Says why a request got no response. An explanation ends with the error's code, to search for. */
export function describeNetworkError(error: NodeJS.ErrnoException): string {
  // A failure to connect to several addresses has no message of its own.
  if (error instanceof AggregateError) return (error.errors as Error[]).map(describeNetworkError).join("; ");
  const explanation = explain(error);
  // Node.js adds this machine's address to some messages, and tenants read them.
  return explanation === undefined
    ? error.message.replace(/ - Local \(.*\)/, "")
    : `${explanation} (${error.code})`;
}

function explain(error: NodeJS.ErrnoException): string | undefined {
  const text = `${error.code} ${error.message}`;
  const known = EXPLANATIONS.find(([pattern]) => pattern.test(text));
  if (known !== undefined) return known[1];
  if (isUntrustedCertificate(text))
    return "The endpoint's certificate is self-signed or not from a trusted authority. To trust it, set the webhook's CA.";
  if (isClosedByPeer(error)) return "The endpoint closed the connection without responding.";
  // OpenSSL's text is "id:error:number:SSL routines:function:reason:file:line:".
  const reason = /SSL routines:[^:]*:([^:]+)/.exec(text)?.[1];
  return reason && `The TLS connection failed: ${reason}.`;
}

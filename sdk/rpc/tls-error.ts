/** Replaces OpenSSL's text for an answer in plain HTTP with what to do. Any other message stays as it is. */
export function explainTlsError(message: string): string {
  return message.replace(
    /\w+:error:\w+:SSL routines:\w*:(?:wrong version number|packet length too long).*\s*/,
    "the server does not use TLS on this port, so begin the URL with http://",
  );
}

/** A header, a query parameter, or a member of a JSON body or a form, such as "body:data.id". */
export type Location = `${"header" | "query" | "body"}:${string}`;

/** A request with which a provider tests a URL. It is answered, and is no event. */
export interface Handshake {
  /** It has `value` at the location `at`. */
  readonly at: Location;
  readonly value: string;
  /** What shows that it is the provider's. One with a verify token is a GET, and has it at `verifyToken`. */
  readonly proof: "signature" | "verify token" | "none";
  readonly verifyToken?: Location;
  /** The answer is the text at this location. Default: it is empty. */
  readonly echo?: Location;
  /** The answer is JSON with that text and its HMAC. A text with `signedTextsHave` is refused, so that no answer signs an event. */
  readonly withHmac?: Readonly<Record<"textMember" | "hmacMember" | "signedTextsHave", string>>;
}

export const SLACK_HANDSHAKES: readonly Handshake[] = [
  { at: "body:type", value: "url_verification", proof: "signature", echo: "body:challenge" },
  { at: "body:ssl_check", value: "1", proof: "none" },
];

export const META_HANDSHAKES: readonly Handshake[] = [
  {
    at: "query:hub.mode",
    value: "subscribe",
    proof: "verify token",
    verifyToken: "query:hub.verify_token",
    echo: "query:hub.challenge",
  },
];

export const ZOOM_HANDSHAKES: readonly Handshake[] = [
  {
    at: "body:event",
    value: "endpoint.url_validation",
    proof: "signature",
    echo: "body:payload.plainToken",
    withHmac: { textMember: "plainToken", hmacMember: "encryptedToken", signedTextsHave: ":" },
  },
];

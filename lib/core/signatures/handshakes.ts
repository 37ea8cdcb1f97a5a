import { type Handshake } from "./formats.ts";

// The handshakes of the rows in providers.ts.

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

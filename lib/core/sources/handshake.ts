import { type Handshake, type InboundFormat } from "../signatures/formats.ts";
import { type Finder } from "./event.ts";

/** The body of a response to a provider. Its type is never one that a browser runs as a page. */
interface Answer {
  readonly contentType: string;
  readonly body: string;
}

/** The answer to a handshake, or why it gets none. */
export type HandshakeResult = Answer | { readonly problem: string };

/** What handshakes need of a source's secrets. */
export interface HandshakeSecrets {
  readonly isVerifyToken: (text: string) => boolean;
  /** Returns a text's HMAC with the source's secret. */
  readonly hmacOf: (text: string) => string;
}

const PLAIN_TEXT = "text/plain; charset=utf-8";

/** Whether a provider has a handshake with this proof. */
export function hasHandshake({ handshakes = [] }: InboundFormat, proof: Handshake["proof"]): boolean {
  return handshakes.some((handshake) => handshake.proof === proof);
}

/**
 * Answers a request if it is one of a provider's handshakes, and otherwise returns undefined.
 *
 * @param proof "signature" if the request is verified, "verify token" if it is a GET, and otherwise "none".
 * @param secrets without them, only a handshake that needs none succeeds.
 */
export function answerHandshake(
  { handshakes = [] }: InboundFormat,
  find: Finder,
  proof: Handshake["proof"],
  secrets?: HandshakeSecrets,
): HandshakeResult | undefined {
  const handshake = handshakes.find(
    (each) => (each.proof === proof || each.proof === "none") && find([each.at]) === each.value,
  );
  if (handshake === undefined) return undefined;
  const { verifyToken, echo, withHmac } = handshake;
  if (verifyToken !== undefined && !secrets?.isVerifyToken(find([verifyToken]) ?? ""))
    return { problem: "The verify token does not match. Give the provider the one that the source shows." };
  if (echo === undefined) return { contentType: PLAIN_TEXT, body: "" };

  const text = find([echo]);
  if (withHmac === undefined) return text === undefined ? undefined : { contentType: PLAIN_TEXT, body: text };
  if (secrets === undefined || text === undefined || text.includes(withHmac.signedTextsHave)) {
    const problem = `The challenge is missing, or has "${withHmac.signedTextsHave}", with which its answer could sign an event. The provider sends no such challenge.`;
    return { problem };
  }
  const members = { [withHmac.textMember]: text, [withHmac.hmacMember]: secrets.hmacOf(text) };
  return { contentType: "application/json", body: JSON.stringify(members) };
}

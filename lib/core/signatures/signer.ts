import { withQuery } from "../sources/kept.ts";
import { type Crypto } from "./crypto.ts";
import { checkKey, readKey } from "./key-pair.ts";
import { type SignatureFormat } from "./formats.ts";
import { checkSecret, keyOf } from "./scheme.ts";
import { compileSignedText, type Covered, type HeaderOf, timestampUnitOf } from "./signed-text.ts";
import { hashOf, twilioBodyOf, withBodyHash } from "./twilio.ts";

/** What a signature can cover. */
export interface Signed extends Covered {
  readonly body: Uint8Array;
}

/** Returns one secret's signature, as it is written in the header. */
export type Signer = (signed: Signed) => string;

/** Returns why a format cannot sign with a secret, or undefined if it can. The text never contains the secret. */
export function checkCanSign(format: SignatureFormat, secret: string, crypto: Crypto): string | undefined {
  return checkKey(format, secret, "private", crypto) ?? checkSecret(format, secret);
}

/** @param secret one that {@link checkCanSign} accepts. */
export function createSigner(format: SignatureFormat, secret: string, crypto: Crypto): Signer {
  if (format.secret === "token") return () => secret;
  const { before, after } = compileSignedText(format);
  const privateKey = format.secret === "ecdsa" ? readKey(secret, "private", crypto) : undefined;
  const key = keyOf(format, secret)!;
  return (signed) => {
    const hash = hashOf(format, signed.header);
    const to = privateKey ? crypto.createSign(hash) : crypto.createHmac(hash, key);
    before(signed, to);
    to.update(format.body === "twilio" ? (twilioBodyOf(signed.url, signed.body, crypto) ?? "") : signed.body);
    after(signed, to);
    return "sign" in to ? to.sign(privateKey, format.encoding) : to.digest(format.encoding);
  };
}

/**
 * Returns the headers that sign a request.
 *
 * @param signers newest first, and at least one. The oldest signs last, and alone if the format has one signature. So a
 * receiver that reads only one, as Paddle's library does, keeps working until that secret expires.
 */
export function signHeaders(
  format: SignatureFormat,
  signers: readonly Signer[],
  signed: Signed,
): [name: string, value: string][] {
  const { header, separator, idHeader, timestampHeader } = format;
  const value = format.value.replace(/\$\{timestamp(_ms)?\}/, signed.timestamp);
  const used = separator === undefined ? signers.slice(-1) : signers;
  const items = (separator === undefined ? [value] : value.split(separator)).flatMap((item) =>
    item.includes("${signature}")
      ? used.map((sign) => item.replace("${signature}", () => sign(signed)))
      : item,
  );
  const headers: [string, string][] = [];
  if (idHeader !== undefined) headers.push([idHeader, signed.id]);
  if (timestampHeader !== undefined) headers.push([timestampHeader, signed.timestamp]);
  headers.push([header, items.join(separator)]);
  return headers;
}

/** One of a request's signatures. */
export interface Signing {
  readonly format: SignatureFormat;
  /** As in {@link signHeaders}. */
  readonly signers: readonly Signer[];
}

type Headers = readonly (readonly [name: string, value: string])[];

/** What signing can add to. */
interface Content {
  readonly headers: Headers;
  readonly body: Uint8Array;
  /** What `withQuery` adds to the URL. */
  readonly query?: string | undefined;
}

/** The rest of a POST request. */
export interface Posting {
  readonly id: string;
  /** In milliseconds since 1970. */
  readonly now: number;
  /** A parsed URL's `href`. */
  readonly url: string;
  /** The headers that it has beside those of its content, by lower-case name. */
  readonly fixedHeaders: ReadonlyMap<string, string>;
}

/** Returns a request's content with its signatures. If it has a format's id header already, that id is signed. */
export function withSignatures(
  content: Content,
  signings: readonly Signing[],
  { id: ownId, now, url: href, fixedHeaders }: Posting,
  crypto: Crypto,
): Content {
  const { body } = content;
  const headers = [...content.headers];
  const indexOf = (wanted?: string): number => headers.findIndex(([name]) => name.toLowerCase() === wanted);
  const header: HeaderOf = (given) => {
    const name = given.toLowerCase();
    if (name === "host") return href.split("/")[2];
    if (name === "content-length") return String(body.length);
    return fixedHeaders.get(name) ?? headers[indexOf(name)]?.[1];
  };
  let { query } = content;
  for (const { format, signers } of signings) {
    if (format.onlyWith !== undefined && header(format.onlyWith) === undefined) continue;
    // A webhook may set the header of a second signature itself.
    if (format.header === format.second?.header && header(format.header) !== undefined) continue;
    const at = indexOf(format.idHeader);
    const id = at < 0 ? ownId : headers.splice(at, 1)[0]![1];
    query = withBodyHash(format, { query, header, body }, crypto);
    const url = withQuery(href.split("#", 1)[0]!, query);
    const timestamp = String(Math.floor(now / timestampUnitOf(format)));
    headers.push(...signHeaders(format, signers, { id, timestamp, method: "POST", url, header, body }));
  }
  return { headers, body, query };
}

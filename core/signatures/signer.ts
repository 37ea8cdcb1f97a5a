import { type SignatureFormat } from "./providers.ts";
import { keyOf } from "./scheme.ts";

/** `createHmac` of node:crypto, which this layer cannot import. */
export type CreateHmac = (
  hash: string,
  key: Uint8Array,
) => { update(data: string | Uint8Array): unknown; digest(encoding: "hex" | "base64"): string };

/** What a signature can cover. */
export interface Signed {
  readonly id: string;
  /** Seconds since 1970, as the request writes them. */
  readonly timestamp: string;
  readonly body: Uint8Array;
}

/** Returns one secret's signature, as it is written in the header. */
export type Signer = (signed: Signed) => string;

/** Splits a format's text at its placeholders, whose names are at the odd positions of the result. */
export function partsOf(text: string): string[] {
  return text.split(/\$\{(\w+)\}/);
}

/** @param secret one that `checkSecret` accepts. */
export function createSigner(format: SignatureFormat, secret: string, createHmac: CreateHmac): Signer {
  if (format.secret === "token") return () => secret;
  const key = keyOf(format, secret)!;
  const parts = partsOf(format.signedText);
  return (signed) => {
    const hmac = createHmac(format.hash, key);
    for (const [at, part] of parts.entries())
      if (part !== "") hmac.update(at % 2 === 0 ? part : signed[part as keyof Signed]);
    return hmac.digest(format.encoding);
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
  const value = format.value.replace("${timestamp}", signed.timestamp);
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

/** Returns a request's headers with those of its signatures. If it has a format's id header already, that id is signed. */
export function withSignatures(
  headers: readonly (readonly [name: string, value: string])[],
  signings: readonly Signing[],
  signed: Signed,
): (readonly [name: string, value: string])[] {
  const all = [...headers];
  for (const { format, signers } of signings) {
    const at = all.findIndex(([name]) => name.toLowerCase() === format.idHeader);
    const id = at < 0 ? signed.id : all.splice(at, 1)[0]![1];
    all.push(...signHeaders(format, signers, { ...signed, id }));
  }
  return all;
}

import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";

/** Base64 of RFC 4648: § 4 with padding ("std"), or § 5 without ("url"). */
export type Base64Alphabet = "std" | "url";

const DIGITS = { std: /^[A-Za-z0-9+/]*={0,2}$/, url: /^[\w-]*$/ };

/** Encodes bytes as base64. The library uses `Uint8Array`'s own method where the runtime has it. */
export function encodeBase64(bytes: Uint8Array, alphabet: Base64Alphabet = "std"): string {
  return base64Encode(bytes, alphabet);
}

/**
 * Decodes canonical base64, so that each byte string has exactly one encoding. Returns undefined for white space, wrong
 * padding or non-zero unused bits (RFC 4648 § 3.5).
 */
export function decodeBase64(text: string, alphabet: Base64Alphabet = "std"): Uint8Array | undefined {
  if (!DIGITS[alphabet].test(text) || text.length % 4 === 1) return undefined;
  // The library is lenient, but only the last group of digits has several spellings.
  const last = text.slice(-(text.length % 4 || 4));
  return base64Encode(base64Decode(last), alphabet) === last ? base64Decode(text) : undefined;
}

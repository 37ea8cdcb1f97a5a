import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";

/** Base64 of RFC 4648: § 4 with padding ("std"), or § 5 without ("url"). */
export type Base64Alphabet = "std" | "url";

const DIGITS = { std: /^[A-Za-z0-9+/]*={0,2}$/, url: /^[\w-]*$/ };

/** The part of Node.js that encodes base64. Browsers lack it. */
interface NodeGlobals {
  readonly Buffer?: { from(bytes: Uint8Array): { toString(encoding: "base64"): string } };
}

/** Encodes bytes as base64. */
export function encodeBase64(bytes: Uint8Array, alphabet: Base64Alphabet = "std"): string {
  // Before Node.js 25, the library has no native encoder, and would block the event loop on a large payload.
  const { Buffer } = globalThis as NodeGlobals;
  return Buffer !== undefined && alphabet === "std"
    ? Buffer.from(bytes).toString("base64")
    : base64Encode(bytes, alphabet);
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

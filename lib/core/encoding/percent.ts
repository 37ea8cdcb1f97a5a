import { asciiSet, consistsOf, isHexDigit, LETTERS_AND_DIGITS } from "./ascii.ts";
import { decodeUtf8Lossy, encodeUtf8 } from "./utf8.ts";

/** The characters of RFC 3986 § 2.3. */
export const UNRESERVED: Uint8Array = /* @__PURE__ */ asciiSet(`${LETTERS_AND_DIGITS}-._~`);

const HEX = "0123456789ABCDEF";

/** Encodes every UTF-8 byte outside `kept` as uppercase %XX (RFC 3986 § 2.1). */
export function percentEncode(text: string, kept: Uint8Array): string {
  if (consistsOf(text, kept)) return text;
  let out = "";
  for (const byte of encodeUtf8(text)) {
    out += byte < 128 && kept[byte] === 1 ? String.fromCharCode(byte) : `%${HEX[byte >> 4]}${HEX[byte & 15]}`;
  }
  return out;
}

/** Percent-decodes once. Returns undefined if a "%" lacks its two hex digits or the result is not UTF-8. */
export function percentDecode(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

/** Percent-decodes once, to bytes. A "%" that lacks its two hex digits stays. */
export function percentDecodeBytes(text: string): Uint8Array {
  const input = encodeUtf8(text);
  const out = new Uint8Array(input.length);
  let length = 0;
  for (let at = 0; at < input.length; at += 1) {
    let byte = input[at]!;
    if (byte === 0x25 && isHexDigit(input[at + 1] ?? 0) && isHexDigit(input[at + 2] ?? 0)) {
      byte = (hexValue(input[at + 1]!) << 4) | hexValue(input[at + 2]!);
      at += 2;
    }
    out[length] = byte;
    length += 1;
  }
  return out.subarray(0, length);
}

function hexValue(code: number): number {
  return code <= 0x39 ? code - 0x30 : (code | 0x20) - 0x57;
}

/** Decodes a name or a value of a form or a query. What is not UTF-8 becomes U+FFFD. */
export function decodeFormText(text: string): string {
  return decodeUtf8Lossy(percentDecodeBytes(text.replaceAll("+", " ")));
}

import { decodeUtf8 } from "../encoding/utf8.ts";

/** How much of a payload a preview shows. */
export const PREVIEW_BYTES = 256;

/** Binary formats such as protobuf can be valid UTF-8, but then have control characters. */
const BINARY = /(?![\t\n\r])\p{Cc}/u;

/**
 * The start of a payload as text, or undefined if there is no payload or it is not text.
 *
 * @param start the payload, or at least its first PREVIEW_BYTES.
 */
export function previewOf(start: Uint8Array | undefined): string | undefined {
  if (start === undefined) return undefined;
  const end = Math.min(start.length, PREVIEW_BYTES);
  // The cut may fall inside a character, which has up to four bytes.
  const shortest = end === PREVIEW_BYTES ? end - 3 : end;
  for (let length = end; length >= shortest; length -= 1) {
    const text = decodeUtf8(start.subarray(0, length));
    if (text !== undefined) return BINARY.test(text) ? undefined : text;
  }
  return undefined;
}

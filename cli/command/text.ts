import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";

/**
 * Decodes a file or standard input: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell's `>` writes it. The
 * mark is removed. For anything else it throws an Error, whose message has nothing from the text.
 */
export function decodeText(bytes: Buffer): string {
  try {
    const text = new TextDecoder(getBOMEncoding(bytes) ?? "utf-8", { fatal: true }).decode(bytes);
    // Other UTF-16 and UTF-32 can decode without an error, to a text that is full of NUL.
    if (!text.slice(0, 4).includes("\0")) return text;
  } catch {
    // The decoder's own message does not say what to do.
  }
  throw new Error("It is not valid UTF-8, or UTF-16 with a byte order mark. Save it as UTF-8.");
}

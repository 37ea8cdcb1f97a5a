/** What the first bytes of a text say about its encoding, in hexadecimal. The first match counts. */
const SIGNATURES = [
  { pattern: /^(fffe0000|0000feff)/, encoding: "utf-32", isMarked: true },
  { pattern: /^fffe/, encoding: "utf-16le", isMarked: true },
  { pattern: /^feff/, encoding: "utf-16be", isMarked: true },
  { pattern: /^efbbbf/, encoding: "utf-8", isMarked: true },
  { pattern: /^00..00../, encoding: "utf-16be", isMarked: false },
  { pattern: /^..00..00/, encoding: "utf-16le", isMarked: false },
];

/** Returns the encoding that a text's byte order mark names. Without a mark, it is a guess, and UTF-8 by default. */
export function detectEncoding(start: Buffer): { readonly encoding: string; readonly isMarked: boolean } {
  const hex = start.subarray(0, 4).toString("hex");
  return SIGNATURES.find(({ pattern }) => pattern.test(hex)) ?? { encoding: "utf-8", isMarked: false };
}

/**
 * Decodes a file or standard input: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell's `>` writes it. The
 * mark is removed. For anything else it throws an Error, whose message has nothing from the text.
 */
export function decodeText(bytes: Buffer): string {
  const { encoding, isMarked } = detectEncoding(bytes);
  if (encoding === "utf-32") throw new Error("It is UTF-32. Save it as UTF-8.");
  if (encoding !== "utf-8" && !isMarked)
    throw new Error("It looks like UTF-16 without a byte order mark. Save it as UTF-8.");
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`It is not valid ${encoding.toUpperCase()} text. Save it as UTF-8.`);
  }
}

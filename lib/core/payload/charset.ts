import { decodeUtf8, decodeUtf8Lossy } from "../encoding/utf8.ts";

// This global exists in Node.js and browsers, but not in the type libraries that core is compiled with.
declare const TextDecoder: new (
  label: string,
  options: { fatal: true },
) => { decode(bytes: Uint8Array): string };

/** Text, and whether it was encoded as UTF-8. Only then does it keep a byte order mark. */
export interface DecodedText {
  readonly text: string;
  readonly isUtf8: boolean;
}

/** Text in these charsets can be valid UTF-8 too, but then has control characters. */
const NOT_ASCII_COMPATIBLE = /utf-16|unicode|ucs-2|2022/;
const CONTROL = /(?![\t\n\r])\p{Cc}/u;
/** "はい" in UTF-16LE is also the ASCII "o0D0". Whoever names a byte order means the bytes. */
const NAMES_BYTE_ORDER = /^utf-16-?[bl]e$/;
/** JSON or XML in UTF-16 has zero bytes, so without them it was converted. */
const STARTS_DOCUMENT = /^\ufeff?\s*(?:[{[]|<[?\w])/;

/** Names that Python and Windows use, and the Encoding Standard lacks. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ["latin-1", "latin1"],
  ["cp932", "shift_jis"],
  ["cp936", "gbk"],
  ["cp949", "euc-kr"],
  ["cp950", "big5"],
  ["utf-16-be", "utf-16be"],
  ["utf-16-le", "utf-16le"],
]);

/**
 * Decodes text; undefined if the bytes are invalid, or are not UTF-8 and the charset is unknown.
 *
 * Valid UTF-8 is read as UTF-8, unless UTF-16 with a byte order is declared. A string in a JSON envelope is stored that way
 * under any media type, and other charsets hardly ever look like it. Otherwise a UTF-16 byte order mark decides, and then
 * `charset`.
 *
 * @param charset a label of the WHATWG Encoding Standard, in lower case.
 */
export function decodeText(bytes: Uint8Array, charset: string | undefined): DecodedText | undefined {
  const utf8 = decodeUtf8(bytes);
  if (utf8 !== undefined && !isMistakenForUtf8(utf8, charset ?? "")) return { text: utf8, isUtf8: true };
  const label = byteOrderOf(bytes, charset) ?? charset;
  if (label === undefined) return undefined;
  try {
    return {
      text: new TextDecoder(ALIASES.get(label) ?? label, { fatal: true }).decode(bytes),
      isUtf8: false,
    };
  } catch {
    return undefined;
  }
}

function isMistakenForUtf8(text: string, charset: string): boolean {
  if (!NOT_ASCII_COMPATIBLE.test(charset)) return false;
  return CONTROL.test(text) || (NAMES_BYTE_ORDER.test(charset) && !STARTS_DOCUMENT.test(text));
}

function byteOrderOf([first, second]: Uint8Array, charset: string | undefined): string | undefined {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  // Without a mark, RFC 2781 takes "utf-16" for big-endian and WHATWG for little-endian, and producers send both.
  return (first === 0xfe && second === 0xff) || (charset === "utf-16" && first === 0)
    ? "utf-16be"
    : undefined;
}

const XML_DECLARATION = /^<\?xml\s[^>]*?\sencoding\s*=\s*["']([\w.:-]+)["']/;
const MAX_DECLARATION_BYTES = 200;

/** The charset that an XML declaration names, in lower case. */
export function xmlEncodingOf(bytes: Uint8Array): string | undefined {
  return XML_DECLARATION.exec(decodeUtf8Lossy(bytes.subarray(0, MAX_DECLARATION_BYTES)))?.[1]!.toLowerCase();
}

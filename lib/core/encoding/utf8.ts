// These globals exist in Node.js and browsers, but not in the type libraries that core is compiled with.
declare const TextEncoder: new () => {
  encode(text: string): Uint8Array;
  encodeInto(text: string, into: Uint8Array): { readonly read: number; readonly written: number };
};
declare const TextDecoder: new (
  label: "utf-8",
  options: { fatal: boolean; ignoreBOM: true },
) => { decode(bytes: Uint8Array): string };

/** The runtime's own encoder, for code that a browser loads and that needs no fast path. */
export const encoder: InstanceType<typeof TextEncoder> = /* @__PURE__ */ new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lossyDecoder = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: false, ignoreBOM: true });

/** Encodes text as UTF-8. A lone surrogate becomes U+FFFD, so check `isWellFormed` first if that matters. */
export function encodeUtf8(text: string): Uint8Array {
  return (text.length <= MEDIUM ? encodeAscii(text) : undefined) ?? encoder.encode(text);
}

// Most text here is short ASCII, about a dozen strings per event. `encode` has a high fixed cost, `encodeInto` a lower
// one, and a plain loop is fastest on the shortest strings.
const SHORT = 32;
/** Writing into a buffer also needs a view of it, which makes the loop the better choice for longer. */
const SHORT_WRITE = 64;
const MEDIUM = 4_096;

function encodeAscii(text: string): Uint8Array | undefined {
  const bytes = new Uint8Array(text.length);
  if (text.length > SHORT) {
    // Only ASCII fits in one byte per code unit.
    return encoder.encodeInto(text, bytes).read === text.length ? bytes : undefined;
  }
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code > 127) return undefined;
    bytes[at] = code;
  }
  return bytes;
}

/** Writes text as UTF-8 at `start` and returns the offset after it. The buffer must have enough room. */
export function writeUtf8(text: string, into: Uint8Array, start: number): number {
  if (text.length > SHORT_WRITE) return start + encoder.encodeInto(text, into.subarray(start)).written;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code > 127) return start + encoder.encodeInto(text, into.subarray(start)).written;
    into[start + at] = code;
  }
  return start + text.length;
}

/** Decodes UTF-8, keeping a byte order mark. Returns undefined if the bytes are invalid (RFC 3629). */
export function decodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Like `decodeUtf8`, but replaces invalid bytes with U+FFFD. */
export function decodeUtf8Lossy(bytes: Uint8Array): string {
  return lossyDecoder.decode(bytes);
}

/** Like `decodeUtf8`, for a range of the bytes. */
export function decodeUtf8At(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (end - start > SHORT) return decodeUtf8(bytes.subarray(start, end));
  const codes: number[] = [];
  for (let at = start; at < end; at += 1) {
    const byte = bytes[at]!;
    if (byte > 127) return decodeUtf8(bytes.subarray(start, end));
    codes.push(byte);
  }
  return String.fromCharCode(...codes);
}

/** Decoded strings, and whether all of them are known to be printable ASCII. */
export interface TextsRead {
  readonly texts: readonly (string | undefined)[];
  readonly arePrintable: boolean;
}

/**
 * Applies `decodeUtf8` to each part. Short ASCII parts, such as a record's headers, are decoded in one call, because
 * each decoder call costs as much as copying about 100 bytes.
 */
export function decodeUtf8All(parts: readonly Uint8Array[]): TextsRead {
  let length = 0;
  for (const part of parts) {
    if (length + part.length > scratch.length) return eachDecoded(parts);
    for (let at = 0; at < part.length; at += 1) scratch[length + at] = part[at]!;
    length += part.length;
  }
  const text = decodeUtf8(scratch.subarray(0, length));
  if (text?.length !== length) return eachDecoded(parts);
  let end = 0;
  const texts = parts.map((part) => text.slice(end, (end += part.length)));
  return { texts, arePrintable: !/[^ -~]/.test(text) };
}

const scratch = new Uint8Array(1_024);

function eachDecoded(parts: readonly Uint8Array[]): TextsRead {
  return { texts: parts.map(decodeUtf8), arePrintable: false };
}

/** Matches a text that is not all ASCII. */
export const NOT_ASCII: RegExp = /[\u0080-\uffff]/;

/** Returns the UTF-8 length of the text without encoding it. */
export function utf8Length(text: string): number {
  let length = text.length;
  if (length > 12 && !NOT_ASCII.test(text)) return length;
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at);
    if (unit < 0x80) continue;
    if (unit < 0x800) length += 1;
    // A surrogate pair is two code units and four bytes. Anything else here is one unit and three bytes.
    else if (unit >= 0xd800 && unit < 0xdc00 && (text.charCodeAt(at + 1) & 0xfc00) === 0xdc00) {
      length += 2;
      at += 1;
    } else length += 2;
  }
  return length;
}

/** Concatenates byte arrays. */
export function concatBytes(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

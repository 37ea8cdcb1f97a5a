import { asciiSet, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";

const TOKEN = /* @__PURE__ */ asciiSet(`${LETTERS_AND_DIGITS}!#$%&'*+-.^_\`{|}~`);

/** Type and subtype of a media type in lower case, without its parameters: "application/json". */
export function essenceOf(mediaType: string): string {
  const semicolon = mediaType.indexOf(";");
  return (semicolon < 0 ? mediaType : mediaType.slice(0, semicolon)).trim().toLowerCase();
}

/** Whether the media type declares JSON: a subtype of "json" or ending with "+json" (CloudEvents JSON format § 3.1.1). */
export function isJsonMediaType(mediaType: string): boolean {
  const essence = essenceOf(mediaType);
  return essence.endsWith("/json") || (essence.endsWith("+json") && essence.includes("/"));
}

/** Whether the media type's charset is absent, UTF-8 or US-ASCII (a subset of UTF-8). */
export function isUtf8MediaType(mediaType: string): boolean {
  const semicolon = mediaType.indexOf(";");
  let isUtf8 = true;
  if (semicolon >= 0) {
    readParameters(mediaType, semicolon, (name, value) => {
      if (name.toLowerCase() === "charset") isUtf8 &&= /^("?)(?:utf-?8|us-ascii)\1$/i.test(value);
    });
  }
  return isUtf8;
}

/** The media type's charset in lower case, without quotes; undefined if it names none. */
export function charsetOf(mediaType: string): string | undefined {
  const semicolon = mediaType.indexOf(";");
  let charset: string | undefined;
  if (semicolon >= 0) {
    readParameters(mediaType, semicolon, (name, value) => {
      if (name.toLowerCase() === "charset") charset ??= value.replaceAll('"', "").toLowerCase();
    });
  }
  return charset;
}

/** Whether the text has the syntax of a media type: type/subtype and parameters, quoted or not (RFC 2045 § 5.1). */
export function isMediaType(text: string): boolean {
  const typeEnd = tokenEnd(text, 0);
  if (typeEnd === 0 || text[typeEnd] !== "/") return false;
  const subtypeEnd = tokenEnd(text, typeEnd + 1);
  return subtypeEnd > typeEnd + 1 && readParameters(text, subtypeEnd, () => undefined);
}

/**
 * Calls `onParameter` with each parameter's name and raw value. Returns false if the rest of the text is not a valid
 * parameter list.
 */
function readParameters(
  text: string,
  from: number,
  onParameter: (name: string, value: string) => void,
): boolean {
  let at = from;
  while (at < text.length) {
    at = skipSpace(text, at);
    if (text[at] !== ";") return false;
    // "text/plain;" is common in practice, and the empty trailing parameter is harmless.
    if (at + 1 === text.length) return true;
    const name = skipSpace(text, at + 1);
    const nameEnd = tokenEnd(text, name);
    if (nameEnd === name || text[nameEnd] !== "=") return false;
    const value = nameEnd + 1;
    at = text[value] === '"' ? quotedStringEnd(text, value) : tokenEnd(text, value);
    if (at <= value) return false;
    onParameter(text.slice(name, nameEnd), text.slice(value, at));
  }
  return true;
}

function tokenEnd(text: string, from: number): number {
  let at = from;
  while (at < text.length && text.charCodeAt(at) < 128 && TOKEN[text.charCodeAt(at)] === 1) at += 1;
  return at;
}

function skipSpace(text: string, from: number): number {
  let at = from;
  while (text[at] === " " || text[at] === "\t") at += 1;
  return at;
}

/**
 * Returns the offset after the printable-ASCII quoted-string (RFC 9110 § 5.6.4) that opens at `from`, or -1 if it is
 * invalid.
 */
export function quotedStringEnd(text: string, from: number): number {
  let escaped = false;
  for (let at = from + 1; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code < 0x20 || code > 0x7e) return -1;
    if (code === 0x22 && !escaped) return at + 1;
    escaped = code === 0x5c && !escaped;
  }
  return -1;
}

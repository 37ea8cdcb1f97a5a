import { type CloudEvent } from "../event.ts";
import { isJsonMediaType } from "../cloudevents/media-type.ts";
import { decodeUtf8 } from "../encoding/utf8.ts";

/** The maximum nesting depth of a searchable payload. */
export const MAX_JSON_DEPTH = 256;
/** The maximum length of a number in a searchable payload, in characters. */
export const MAX_NUMBER_LENGTH = 1_000;
/** The maximum absolute exponent of a number in a searchable payload. */
export const MAX_EXPONENT = 400;

/** How a payload can be searched: as JSON, by paths and strings, or as plain text. */
export type SearchableForm = "json" | "text";

/** A payload that can be searched. */
export type SearchablePayload =
  | {
      readonly form: "json";
      readonly text: string;
      /** The result of JSON.parse. With duplicate names, the last one wins. */ readonly root: unknown;
    }
  | { readonly form: "text"; readonly text: string };

/** The fields that determine whether a payload is searchable. */
type PayloadOf = Pick<CloudEvent, "data" | "datacontenttype">;

/**
 * The form that the media type declares: JSON for a JSON type or none, and text for text/*. Returns undefined for other
 * types, protobuf messages and events without a payload.
 */
export function declaredForm({ data, datacontenttype }: PayloadOf): SearchableForm | undefined {
  if (data === undefined || data.protoType !== undefined) return undefined;
  if (datacontenttype === undefined || isJsonMediaType(datacontenttype)) return "json";
  return /^text\//i.test(datacontenttype) ? "text" : undefined;
}

/**
 * Decides whether and how a payload can be searched, and returns it decoded. The stored column, SQL filters and
 * in-process filters all rely on this one decision. Never throws, and takes linear time.
 * - "json": declared as JSON ({@link declaredForm}), UTF-8 without a byte order mark, valid by RFC 8259, without
 *   `\u0000` or lone surrogates, and within {@link MAX_JSON_DEPTH}, {@link MAX_NUMBER_LENGTH} and {@link MAX_EXPONENT}.
 *   PostgreSQL's jsonb always accepts it.
 * - "text": declared as text, and UTF-8 without NUL.
 *
 * The result is stored with each row, so changing these rules invalidates existing rows.
 */
export function searchablePayload(event: PayloadOf): SearchablePayload | undefined {
  const form = declaredForm(event);
  if (form === undefined || event.data === undefined) return undefined;
  const { bytes } = event.data;
  if (form === "json" && !isWithinLimits(bytes)) return undefined;
  const text = decodeUtf8(bytes);
  if (text === undefined) return undefined;
  if (form === "text") return text.includes("\0") ? undefined : { form, text };
  try {
    return { form, text, root: JSON.parse(text) };
  } catch {
    return undefined;
  }
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;

/** Whether jsonb accepts the bytes, assuming that they are valid JSON. Otherwise the result is arbitrary. */
function isWithinLimits(bytes: Uint8Array): boolean {
  let depth = 0;
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at]!;
    if (byte === QUOTE) {
      for (at += 1; at < bytes.length && bytes[at] !== QUOTE; at += 1) {
        if (bytes[at] !== BACKSLASH) continue;
        at = escapeEnd(bytes, at);
        if (at < 0) return false;
      }
    } else if (byte === 0x7b || byte === 0x5b) {
      depth += 1;
      if (depth > MAX_JSON_DEPTH) return false;
    } else if (byte === 0x7d || byte === 0x5d) depth -= 1;
    else if (byte === MINUS || isDigit(byte)) {
      at = numberEnd(bytes, at);
      if (at < 0) return false;
    }
  }
  return true;
}

/**
 * The index of the last byte of the escape, or surrogate pair, whose backslash is at `start`; -1 if it is not allowed.
 */
function escapeEnd(bytes: Uint8Array, start: number): number {
  const unit = unitAt(bytes, start);
  if (unit === undefined) return start + 1;
  const end = start + 5;
  if (unit === 0 || (unit & 0xfc00) === 0xdc00) return -1;
  if ((unit & 0xfc00) !== 0xd800) return end;
  return ((unitAt(bytes, end + 1) ?? 0) & 0xfc00) === 0xdc00 ? end + 6 : -1;
}

/** The UTF-16 code unit of the `\uXXXX` escape at `start`; undefined if there is none. */
function unitAt(bytes: Uint8Array, start: number): number | undefined {
  if (bytes[start] !== BACKSLASH || bytes[start + 1] !== 0x75) return undefined;
  let unit = 0;
  for (let at = start + 2; at < start + 6; at += 1) {
    const byte = bytes[at] ?? 0;
    unit = unit * 16 + (byte <= 0x39 ? byte - 0x30 : (byte | 0x20) - 0x57);
  }
  return unit;
}

/** The index of the last byte of the number at `start`; -1 if it is not allowed. */
function numberEnd(bytes: Uint8Array, start: number): number {
  let exponent = -1;
  let at = start + 1;
  for (; at < bytes.length; at += 1) {
    const byte = bytes[at]!;
    if (isDigit(byte)) {
      if (exponent >= 0) exponent = exponent * 10 + byte - 0x30;
    } else if ((byte | 0x20) === 0x65) exponent = 0;
    else if (byte !== 0x2e && byte !== MINUS && byte !== 0x2b) break;
  }
  return exponent > MAX_EXPONENT || at - start > MAX_NUMBER_LENGTH ? -1 : at - 1;
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

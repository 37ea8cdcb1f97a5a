import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { reject } from "../violations.ts";
import { murmur2 } from "../partition-key.ts";
import { type Violation, type Result } from "../reason.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

/** A position in time order. Ties are ordered by topic, partition and offset. */
export interface Cursor {
  /** The time in microseconds since 1970. */
  readonly time: bigint;
  /** Absent if all results come from one topic. */
  readonly topic?: string;
  readonly partition: number;
  readonly offset: bigint;
  /**
   * When the first page was requested, in milliseconds since 1970. Later pages use it as the filter's `now`. Absent if
   * nothing depends on it.
   */
  readonly requestedAt?: number;
  /** A number from 1 to 2³² − 1 that only the token's issuer understands. */
  readonly hint?: number;
}

/** The query that a page token belongs to. The token is rejected with any other. */
export interface PageTokenQuery {
  /** The filter in canonical form; "" for no filter. */
  readonly filter: string;
  /** The order, such as "time desc". */
  readonly order: string;
}

const VERSION = 2;
const CURSOR_BYTES = 29;
/** This version adds `hint` after the cursor. Tokens without one have {@link VERSION}. */
const HINT_VERSION = 3;
const HINT_CURSOR_BYTES = CURSOR_BYTES + 4;
const CHECKSUM_BYTES = 4;
/** Kafka limits topic names to 249 characters. */
const MAX_TOPIC_BYTES = 249;
const MAX_TOKEN_CHARACTERS = Math.ceil(((HINT_CURSOR_BYTES + MAX_TOPIC_BYTES + CHECKSUM_BYTES) * 4) / 3);

/** Encodes a cursor as an opaque, URL-safe token that is tied to its query. */
export function encodePageToken(cursor: Cursor, query: PageTokenQuery): string {
  const version = cursor.hint === undefined ? VERSION : HINT_VERSION;
  const bytes = new Uint8Array(cursorBytesOf(version));
  const view = new DataView(bytes.buffer);
  view.setUint8(0, version);
  view.setBigInt64(1, cursor.time);
  view.setInt32(9, cursor.partition);
  view.setBigInt64(13, cursor.offset);
  view.setFloat64(21, cursor.requestedAt ?? Number.NaN);
  if (cursor.hint !== undefined) view.setUint32(CURSOR_BYTES, cursor.hint);
  const position = concatBytes([bytes, encodeUtf8(cursor.topic ?? "")]);
  const checksum = new Uint8Array(CHECKSUM_BYTES);
  new DataView(checksum.buffer).setInt32(0, checksumOf(position, query));
  return encodeBase64(concatBytes([position, checksum]), "url");
}

/**
 * Decodes a token. Rejects it with INVALID_PAGE_TOKEN on the field "page_token" if it is malformed, belongs to another
 * query, or was altered. The 32-bit checksum detects mistakes, not forgery: a token grants no access.
 */
export function decodePageToken(token: string, query: PageTokenQuery): Result<Cursor> {
  const bytes = bytesOf(token);
  if (bytes === undefined) return invalidToken("The page token is not valid.");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const end = bytes.length - CHECKSUM_BYTES;
  const topic = decodeUtf8(bytes.subarray(cursorBytesOf(bytes[0]), end));
  if (topic === undefined || view.getInt32(end) !== checksumOf(bytes.subarray(0, end), query)) {
    return invalidToken("The page token belongs to a different filter or order, or was altered.");
  }
  const requestedAt = requestedAtOf(bytes);
  return {
    ok: true,
    value: {
      time: view.getBigInt64(1),
      partition: view.getInt32(9),
      offset: view.getBigInt64(13),
      ...(topic !== "" && { topic }),
      ...(!Number.isNaN(requestedAt) && { requestedAt }),
      ...(bytes[0] === HINT_VERSION && { hint: Math.max(1, view.getUint32(CURSOR_BYTES)) }),
    },
  };
}

/**
 * Validates a token when its query could not be parsed. Returns the violations that {@link decodePageToken} would
 * report for any query.
 */
export function pageTokenViolations(token: string): readonly Violation[] {
  if (bytesOf(token) !== undefined) return [];
  const rejected = invalidToken("The page token is not valid.");
  return rejected.ok ? [] : rejected.violations;
}

function bytesOf(token: string): Uint8Array | undefined {
  const bytes = token.length > MAX_TOKEN_CHARACTERS ? undefined : decodeBase64(token, "url");
  if (bytes === undefined || (bytes[0] !== VERSION && bytes[0] !== HINT_VERSION)) return undefined;
  if (bytes.length < cursorBytesOf(bytes[0]) + CHECKSUM_BYTES) return undefined;
  // A forged token can hold any number here, which would break later date arithmetic.
  const requestedAt = requestedAtOf(bytes);
  const time = Number(new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(1) / 1_000n);
  const areTimes =
    isTime(time) && (Number.isNaN(requestedAt) || (Number.isInteger(requestedAt) && isTime(requestedAt)));
  return areTimes ? bytes : undefined;
}

function cursorBytesOf(version: number | undefined): number {
  return version === HINT_VERSION ? HINT_CURSOR_BYTES : CURSOR_BYTES;
}

/** Whether the milliseconds since 1970 are a valid Date. */
function isTime(millis: number): boolean {
  return !Number.isNaN(new Date(millis).getTime());
}

/** NaN if the token has none. */
function requestedAtOf({ buffer, byteOffset, length }: Uint8Array): number {
  return new DataView(buffer, byteOffset, length).getFloat64(21);
}

function invalidToken(what: string): Result<never> {
  return reject(
    "page_token",
    "INVALID_PAGE_TOKEN",
    `${what} Pass the previous page's next_page_token with the same arguments, or omit the token to start again.`,
  );
}

function checksumOf(position: Uint8Array, query: PageTokenQuery): number {
  const text = encodeUtf8(JSON.stringify([query.filter, query.order]));
  return murmur2(concatBytes([position, text]));
}

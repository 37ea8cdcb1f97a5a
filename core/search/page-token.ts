import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { reject } from "../violations.ts";
import { murmur2 } from "../partition-key.ts";
import { type Violation, type Result } from "../reason.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

/** A place in an order by time; equal times are ordered by topic, where there are several, partition and offset. */
export interface Cursor {
  /** The time in microseconds since 1970. */
  readonly time: bigint;
  /** Absent where all is of one topic. */
  readonly topic?: string;
  readonly partition: number;
  readonly offset: bigint;
  /**
   * When the first page was asked for, in milliseconds since 1970: what `now` of the filter is for those after it. Absent
   * where nothing depends on it.
   */
  readonly askedAt?: number;
}

/** What a page token belongs to: used with another question, it is refused. */
export interface PageTokenQuery {
  /** The filter in its canonical form; "" is the empty one. */
  readonly filter: string;
  /** The order, such as "time desc". */
  readonly order: string;
}

const VERSION = 2;
const CURSOR_BYTES = 29;
const CHECKSUM_BYTES = 4;
/** Of a topic: Kafka takes 249 characters. */
const MAX_TOPIC_BYTES = 249;
const MAX_TOKEN_CHARACTERS = Math.ceil(((CURSOR_BYTES + MAX_TOPIC_BYTES + CHECKSUM_BYTES) * 4) / 3);

/** The token after which a page begins: opaque, safe in a URL, bound to the question. */
export function encodePageToken(cursor: Cursor, query: PageTokenQuery): string {
  const bytes = new Uint8Array(CURSOR_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, VERSION);
  view.setBigInt64(1, cursor.time);
  view.setInt32(9, cursor.partition);
  view.setBigInt64(13, cursor.offset);
  view.setFloat64(21, cursor.askedAt ?? Number.NaN);
  const position = concatBytes([bytes, encodeUtf8(cursor.topic ?? "")]);
  const checksum = new Uint8Array(CHECKSUM_BYTES);
  new DataView(checksum.buffer).setInt32(0, checksumOf(position, query));
  return encodeBase64(concatBytes([position, checksum]), "url");
}

/**
 * The cursor of a token. Refused with INVALID_PAGE_TOKEN, field "page_token",
 * where it is none of ours, belongs to another question, or was altered (a check of 32 bits: against mistakes, not
 * against forgery, for a token grants nothing).
 */
export function decodePageToken(token: string, query: PageTokenQuery): Result<Cursor> {
  const bytes = bytesOf(token);
  if (bytes === undefined) return invalidToken("The page token is none that this service gives.");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const end = bytes.length - CHECKSUM_BYTES;
  const topic = decodeUtf8(bytes.subarray(CURSOR_BYTES, end));
  if (topic === undefined || view.getInt32(end) !== checksumOf(bytes.subarray(0, end), query)) {
    return invalidToken("The page token belongs to another filter or order, or was altered.");
  }
  const askedAt = askedAtOf(bytes);
  return {
    ok: true,
    value: {
      time: view.getBigInt64(1),
      partition: view.getInt32(9),
      offset: view.getBigInt64(13),
      ...(topic !== "" && { topic }),
      ...(!Number.isNaN(askedAt) && { askedAt }),
    },
  };
}

/**
 * Every fault of a token that can be told where its question cannot be read: refused as by {@link decodePageToken} where it
 * would be with any question.
 */
export function pageTokenViolations(token: string): readonly Violation[] {
  if (bytesOf(token) !== undefined) return [];
  const rejected = invalidToken("The page token is none that this service gives.");
  return rejected.ok ? [] : rejected.violations;
}

function bytesOf(token: string): Uint8Array | undefined {
  const bytes = token.length > MAX_TOKEN_CHARACTERS ? undefined : decodeBase64(token, "url");
  if (bytes === undefined || bytes.length < CURSOR_BYTES + CHECKSUM_BYTES || bytes[0] !== VERSION)
    return undefined;
  // Whoever forges a token can write any number there, and what counts on a time would fail at it.
  const askedAt = askedAtOf(bytes);
  const time = Number(new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(1) / 1_000n);
  const areTimes = isTime(time) && (Number.isNaN(askedAt) || (Number.isInteger(askedAt) && isTime(askedAt)));
  return areTimes ? bytes : undefined;
}

/** Whether there is a date for so many milliseconds since 1970. */
function isTime(millis: number): boolean {
  return !Number.isNaN(new Date(millis).getTime());
}

/** NaN where the token has none. */
function askedAtOf({ buffer, byteOffset, length }: Uint8Array): number {
  return new DataView(buffer, byteOffset, length).getFloat64(21);
}

function invalidToken(what: string): Result<never> {
  return reject(
    "page_token",
    "INVALID_PAGE_TOKEN",
    `${what} Give next_page_token of the page before with the same arguments, or none to begin again.`,
  );
}

function checksumOf(position: Uint8Array, query: PageTokenQuery): number {
  const text = encodeUtf8(JSON.stringify([query.filter, query.order]));
  return murmur2(concatBytes([position, text]));
}

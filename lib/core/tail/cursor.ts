import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";

import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { reject } from "../violations.ts";
import { murmur2 } from "../partition-key.ts";
import { type Result } from "../reason.ts";
import { concatBytes, encodeUtf8 } from "../encoding/utf8.ts";

/**
 * The next offset to read in each partition of a topic. A missing partition is at offset 0, so a partition that is
 * added later is read from its beginning.
 */
export type LogOffsets = ReadonlyMap<number, bigint>;

/** A tail's offsets, and which incarnation of the topic they belong to. */
export interface TailPosition {
  readonly offsets: LogOffsets;
  /**
   * When Weir started reading the newest of the partitions' logs, or last found a log in PostgreSQL on another server, in
   * milliseconds since 1970. If a partition's log started after this time, the topic was recreated and its offset no longer
   * means anything. If the server changed after this time, the offset may have been lost and reused.
   */
  readonly since: number;
}

const VERSION = 2;
const CHECKSUM_BYTES = 4;
const MAX_PARTITION = 2 ** 31 - 1;
const MAX_OFFSET = 2n ** 63n - 1n;
/** Enough for 1,000 partitions. */
const MAX_CHARACTERS = 16_384;
/** Separates the `~PARTITION.OFFSET` suffixes that a client appends for events received after the cursor. */
const EVENT_SEPARATOR = "~";

/**
 * Encodes a position as an opaque, URL-safe cursor that is valid only for this topic. Equal positions give equal
 * cursors.
 */
export function encodeTailCursor({ offsets, since }: TailPosition, topic: string): string {
  const writer = new BinaryWriter().uint32(VERSION).uint64(since);
  let next = 0;
  for (const [partition, offset] of [...offsets].toSorted(([a], [b]) => a - b)) {
    if (offset === 0n) continue;
    writer.uint64(partition - next).uint64(offset);
    next = partition + 1;
  }
  const body = writer.finish();
  const checksum = new Uint8Array(CHECKSUM_BYTES);
  new DataView(checksum.buffer).setInt32(0, checksumOf(body, topic));
  return encodeBase64(concatBytes([body, checksum]), "url");
}

/**
 * Decodes a cursor and advances it past any events that the client appended. Clients append events to resume in the
 * middle of a message, which has only one cursor.
 *
 * Fails with INVALID_CURSOR on the field "cursor" if the cursor is malformed, belongs to another topic or was modified.
 * The 32-bit checksum catches mistakes, not forgery; a cursor grants no access.
 */
export function decodeTailCursor(cursor: string, topic: string): Result<TailPosition> {
  const [text = "", ...received] = cursor.length > MAX_CHARACTERS ? [] : cursor.split(EVENT_SEPARATOR);
  const bytes = decodeBase64(text, "url");
  if (bytes === undefined || bytes.length < 1 + CHECKSUM_BYTES || bytes[0] !== VERSION)
    return invalidCursor("The cursor is malformed.");
  const body = bytes.subarray(0, bytes.length - CHECKSUM_BYTES);
  const checksum = new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getInt32(body.length);
  const found = checksum === checksumOf(body, topic) ? decodeBody(body) : undefined;
  return found !== undefined && advance(found.offsets, received)
    ? { ok: true, value: found }
    : invalidCursor("The cursor belongs to another topic or was modified.");
}

/** Advances the offsets past each `PARTITION.OFFSET`. Returns false if one is malformed. */
function advance(offsets: Map<number, bigint>, events: readonly string[]): boolean {
  return events.every((event) => {
    const [, partition, digits] = /^(\d{1,10})\.(\d{1,19})$/.exec(event) ?? [];
    const offset = BigInt(digits ?? MAX_OFFSET);
    if (Number(partition) > MAX_PARTITION || offset >= MAX_OFFSET) return false;
    if (offset >= (offsets.get(Number(partition)) ?? 0n)) offsets.set(Number(partition), offset + 1n);
    return true;
  });
}

function decodeBody(
  body: Uint8Array,
): (TailPosition & { readonly offsets: Map<number, bigint> }) | undefined {
  const offsets = new Map<number, bigint>();
  const reader = new BinaryReader(body.subarray(1));
  const since = readVarint(reader);
  if (since === undefined || since > Number.MAX_SAFE_INTEGER) return undefined;
  let next = 0;
  while (reader.pos < reader.len) {
    const [step, offset] = [readVarint(reader), readVarint(reader)];
    if (step === undefined || offset === undefined || offset > MAX_OFFSET) return undefined;
    const partition = next + Number(step);
    if (partition > MAX_PARTITION) return undefined;
    offsets.set(partition, offset);
    next = partition + 1;
  }
  return { offsets, since: Number(since) };
}

/** Returns undefined if the varint is cut off or too long. */
function readVarint(reader: BinaryReader): bigint | undefined {
  try {
    return BigInt(reader.uint64());
  } catch {
    return undefined;
  }
}

function invalidCursor(what: string): Result<never> {
  return reject(
    "cursor",
    "INVALID_CURSOR",
    `${what} Pass the cursor from the last message you received, or start again without a cursor.`,
  );
}

function checksumOf(body: Uint8Array, topic: string): number {
  return murmur2(concatBytes([body, encodeUtf8(topic)]));
}

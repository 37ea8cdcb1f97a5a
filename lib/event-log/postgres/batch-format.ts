import { type ReceivedRecord, type RecordContent, type RecordHeader, type TopicPartition } from "../log.ts";
import { decompress } from "./compression.ts";

// A batch is a version byte and then its records. A record is its timestamp (float64), key, value, header count (int32), and
// each header's name and value. A key, value or name is its length (int32, -1 for null) and its bytes. All are big-endian.
// Version 2 is the compressed form of this (compression.ts).

const VERSION = 1;
const LENGTH_BYTES = 4;
const TIMESTAMP_BYTES = 8;

type Field = Uint8Array | string | null;

/** Encodes records for one row of event_log.batch. */
export function encodeBatch(records: readonly RecordContent[]): Buffer {
  let size = 1;
  for (const { key, value, headers } of records) {
    size += TIMESTAMP_BYTES + sizeOf(key) + sizeOf(value) + LENGTH_BYTES;
    for (const [name, content] of headers) size += sizeOf(name) + sizeOf(content);
  }
  const buffer = Buffer.allocUnsafe(size);
  let at = buffer.writeUInt8(VERSION);
  for (const { timestamp, key, value, headers } of records) {
    at = buffer.writeDoubleBE(timestamp, at);
    at = write(buffer, write(buffer, at, key), value);
    at = buffer.writeInt32BE(headers.length, at);
    for (const [name, content] of headers) at = write(buffer, write(buffer, at, name), content);
  }
  return buffer;
}

function sizeOf(field: Field): number {
  return LENGTH_BYTES + (field === null ? 0 : Buffer.byteLength(field));
}

function write(buffer: Buffer, at: number, field: Field): number {
  if (field === null) return buffer.writeInt32BE(-1, at);
  const start = at + LENGTH_BYTES;
  const length = typeof field === "string" ? buffer.write(field, start) : field.length;
  if (typeof field !== "string") buffer.set(field, start);
  return buffer.writeInt32BE(length, at) + length;
}

/**
 * Decodes a batch whose first record has the offset `first`. The records share one buffer's memory.
 *
 * @throws Error if the batch has another version or is damaged.
 */
export function decodeBatch(
  stored: Buffer,
  { topic, partition }: TopicPartition,
  first: bigint,
): ReceivedRecord[] {
  const buffer = decompress(stored, first);
  if (buffer[0] !== VERSION)
    throw new Error(
      `the batch at offset ${first} has format ${buffer[0]}, which needs a newer version of Weir`,
    );
  let at = 1;

  function readLength(): number {
    const length = buffer.readInt32BE(at);
    at += LENGTH_BYTES;
    if (length < -1 || at + length > buffer.length)
      throw new Error(`the batch at offset ${first} is damaged`);
    return length;
  }

  function readBytes(): Buffer | null {
    const length = readLength();
    return length < 0 ? null : buffer.subarray(at, (at += length));
  }

  function readText(): string {
    const length = readLength();
    return buffer.toString("utf8", at, (at += length));
  }

  const records: ReceivedRecord[] = [];
  for (let offset = first; at < buffer.length; offset += 1n) {
    const timestamp = buffer.readDoubleBE(at);
    at += TIMESTAMP_BYTES;
    const key = readBytes();
    const value = readBytes();
    const headers: RecordHeader[] = [];
    for (let left = readLength(); left > 0; left -= 1) headers.push([readText(), readBytes()]);
    records.push({ topic, partition, offset, timestamp, key, value, headers });
  }
  return records;
}

import { promisify } from "node:util";
import { gzip, zstdCompress } from "node:zlib";

import { crc32c } from "@platformatic/kafka";

import { BATCH_OVERHEAD, contentSize, varintSize, zigzag } from "#core/record-size.ts";
import { writeUtf8 } from "#core/encoding/utf8.ts";

import { type Compression } from "../adapter.ts";
import { type OutgoingRecord } from "../../log.ts";

// Encodes record batches (Kafka protocol guide, Record batch). The library's encoder needs a buffer for every header's
// name and value, and so takes nearly twice the CPU time.

/** The idempotence fields of a batch. */
export interface ProducerState {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  /** The sequence number of the batch's first record in its partition. */
  readonly sequence: number;
}

const CODECS = {
  none: { bits: 0, compress: undefined },
  gzip: { bits: 1, compress: promisify(gzip) as (bytes: Buffer) => Promise<Buffer> },
  zstd: { bits: 4, compress: promisify(zstdCompress) as (bytes: Buffer) => Promise<Buffer> },
} as const;

/** Encodes one partition's records as a record batch. There must be at least one. */
export async function encodeRecordBatch(
  records: readonly OutgoingRecord[],
  { producerId, producerEpoch, sequence }: ProducerState,
  compression: Compression,
): Promise<Buffer> {
  const { bits, compress } = CODECS[compression];
  const firstTime = records[0]?.timestamp ?? 0;
  const lastTime = records.reduce((last, { timestamp }) => Math.max(last, timestamp), firstTime);
  const plain = encodeRecords(records, firstTime);
  const batch =
    compress === undefined
      ? plain
      : Buffer.concat([plain.subarray(0, BATCH_OVERHEAD), await compress(plain.subarray(BATCH_OVERHEAD))]);

  // The broker assigns the base offset.
  batch.writeBigInt64BE(0n, 0);
  batch.writeInt32BE(batch.length - LENGTH_PREFIX_BYTES, 8);
  batch.writeInt32BE(0, 12);
  batch.writeInt8(MAGIC, 16);
  batch.writeInt16BE(bits, CRC_START);
  batch.writeInt32BE(records.length - 1, 23);
  batch.writeBigInt64BE(BigInt(firstTime), 27);
  batch.writeBigInt64BE(BigInt(lastTime), 35);
  batch.writeBigInt64BE(producerId, 43);
  batch.writeInt16BE(producerEpoch, 51);
  batch.writeInt32BE(sequence, 53);
  batch.writeInt32BE(records.length, 57);
  batch.writeUInt32BE(crc32c(batch.subarray(CRC_START)), 17);
  return batch;
}

/** The version of the record batch format. */
export const MAGIC = 2;
/** The batch length excludes the base offset and the length field itself. */
export const LENGTH_PREFIX_BYTES = 12;
/** The first byte covered by the checksum. */
const CRC_START = 21;

/** Computes sizes first, so that everything is written once into a single buffer. Leaves room for the header. */
function encodeRecords(records: readonly OutgoingRecord[], firstTime: number): Buffer {
  const sizes = records.map(
    (record, index) => 1 + varintSize(record.timestamp - firstTime) + varintSize(index) + contentSize(record),
  );
  const bytes = Buffer.allocUnsafe(
    sizes.reduce((sum, size) => sum + varintSize(size) + size, BATCH_OVERHEAD),
  );
  let at = BATCH_OVERHEAD;
  for (const [index, { key, value, headers, timestamp }] of records.entries()) {
    at = writeVarint(sizes[index]!, bytes, at);
    bytes[at++] = 0;
    at = writeVarint(timestamp - firstTime, bytes, at);
    at = writeVarint(index, bytes, at);
    at = writeBytes(key, bytes, at);
    at = writeBytes(value, bytes, at);
    at = writeVarint(headers.length, bytes, at);
    for (const [name, content] of headers) {
      at = writeText(name, bytes, at);
      at = typeof content === "string" ? writeText(content, bytes, at) : writeBytes(content, bytes, at);
    }
  }
  return bytes;
}

function writeBytes(bytes: Uint8Array | null, into: Buffer, start: number): number {
  if (bytes === null) return writeVarint(-1, into, start);
  const at = writeVarint(bytes.length, into, start);
  into.set(bytes, at);
  return at + bytes.length;
}

function writeText(text: string, into: Buffer, start: number): number {
  // Nearly every header is ASCII. Writing it as such is cheaper than measuring it first.
  const at = writeVarint(text.length, into, start);
  const end = writeUtf8(text, into, at);
  return end - at === text.length ? end : writeUtf8(text, into, writeVarint(end - at, into, start));
}

function writeVarint(value: number, into: Buffer, start: number): number {
  let at = start;
  let rest = zigzag(value);
  for (; rest >= 128; rest = Math.floor(rest / 128)) into[at++] = (rest % 128) | 128;
  into[at++] = rest;
  return at;
}

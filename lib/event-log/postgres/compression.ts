import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";

import { errorText } from "../errors.ts";

// A compressed batch is a version byte, the length of the plain batch (int32, big-endian), and the plain batch as a zstd frame.

const VERSION = 2;
const HEADER_BYTES = 5;
/** Each call of zstd has a fixed cost, which a smaller batch does not repay. */
const MIN_BYTES = 4_096;
/** The largest share of its size at which a batch is worth decompressing on every read. */
const MAX_SHARE = 0.8;
const PARAMS = { [constants.ZSTD_c_compressionLevel]: 1, [constants.ZSTD_c_checksumFlag]: 1 };

/** SQL: whether the column `records` is compressed. */
const IS_COMPRESSED = `get_byte(substring(records for 1), 0) = ${VERSION}`;

/** SQL: the length of the column `records` once it is decompressed. */
export const PLAIN_BYTES: string = `case when ${IS_COMPRESSED}
  then ('x' || encode(substring(records from 2 for 4), 'hex'))::bit(32)::int4 else octet_length(records) end`;

/** Compresses a batch if that pays, and otherwise returns it as it is. */
export function compress(plain: Buffer): Buffer {
  if (plain.length < MIN_BYTES) return plain;
  const frame = zstdCompressSync(plain, { params: PARAMS });
  if (frame.length > plain.length * MAX_SHARE) return plain;
  const header = Buffer.allocUnsafe(HEADER_BYTES);
  header.writeInt32BE(plain.length, header.writeUInt8(VERSION));
  return Buffer.concat([header, frame]);
}

/**
 * Returns the plain form of a stored batch, whose first record has the offset `first`.
 *
 * @throws Error if it is compressed and damaged.
 */
export function decompress(stored: Buffer, first: bigint): Buffer {
  if (stored[0] !== VERSION) return stored;
  let reason = "it is shorter than its header says";
  try {
    const length = stored.readInt32BE(1);
    // Node.js allocates another output buffer as soon as one is full. One spare byte prevents that.
    const options = { maxOutputLength: length, chunkSize: length + 1 };
    const plain = zstdDecompressSync(stored.subarray(HEADER_BYTES), options);
    if (plain.length === length) return plain;
  } catch (error) {
    reason = errorText(error);
  }
  throw new Error(`the batch at offset ${first} is damaged: ${reason}`);
}

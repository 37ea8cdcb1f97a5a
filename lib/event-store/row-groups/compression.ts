import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";

// A compressed group has each of its columns in Zstandard, so that a query can still read one column alone. The times stay
// as they are, because an erasure searches their bytes. So does an empty column.

/** A group is kept for as long as its events, so it is worth more than the default level of 3. */
const OPTIONS = { params: { [constants.ZSTD_c_compressionLevel]: 6 } };

/** The stored form of a column. */
export function compressIf(isCompressed: boolean, column: Buffer): Buffer {
  return isCompressed && column.length > 0 ? zstdCompressSync(column, OPTIONS) : column;
}

/** The inverse of {@link compressIf}. */
export function decompressIf(isCompressed: boolean, stored: Buffer): Buffer {
  return isCompressed && stored.length > 0 ? zstdDecompressSync(stored) : stored;
}

import { zstdCompressSync, zstdDecompressSync } from "node:zlib";

// A compressed group has each of its columns in Zstandard, so that a query can still read one column alone. The times and
// the severities stay as they are, and so does an empty column.

/** The stored form of a column. */
export function compressIf(isCompressed: boolean, column: Buffer): Buffer {
  return isCompressed && column.length > 0 ? zstdCompressSync(column) : column;
}

/** The inverse of {@link compressIf}. */
export function decompressIf(isCompressed: boolean, stored: Buffer): Buffer {
  return isCompressed && stored.length > 0 ? zstdDecompressSync(stored) : stored;
}

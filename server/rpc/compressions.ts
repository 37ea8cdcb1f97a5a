import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";

import { type Compression } from "@connectrpc/connect/protocol";
import { compressionBrotli, compressionGzip } from "@connectrpc/connect-node";

const toGzip = promisify(gzip);
const toBrotli = promisify(brotliCompress);

/**
 * How answers are compressed for those who accept it, and how requests may be: soon rather than small. As the RPC library has it, Brotli
 * does its utmost: 500 KB of payloads took 3.4 s of CPU, a page of 50 events 25 ms, and here 14 and 0.1 for a third more bytes. gzip takes half
 * of what it took.
 */
export const COMPRESSIONS: Compression[] = [
  { ...compressionGzip, compress: (bytes) => toGzip(bytes, { level: constants.Z_BEST_SPEED }) },
  {
    ...compressionBrotli,
    compress: (bytes) => toBrotli(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } }),
  },
];

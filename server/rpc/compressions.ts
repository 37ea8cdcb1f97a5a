import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";

import { type Compression } from "@connectrpc/connect/protocol";
import { compressionBrotli, compressionGzip } from "@connectrpc/connect-node";

const toGzip = promisify(gzip);
const toBrotli = promisify(brotliCompress);

/**
 * The supported compressions, tuned for speed rather than size. connect-node's default, Brotli at the highest quality,
 * takes seconds of CPU for a large response and saves only about a quarter.
 */
export const COMPRESSIONS: Compression[] = [
  { ...compressionGzip, compress: (bytes) => toGzip(bytes, { level: constants.Z_BEST_SPEED }) },
  {
    ...compressionBrotli,
    compress: (bytes) => toBrotli(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } }),
  },
];

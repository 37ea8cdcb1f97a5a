import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";

import { Code, type HandlerContext } from "@connectrpc/connect";
import { type Compression } from "@connectrpc/connect/protocol";
import { compressionBrotli, compressionGzip } from "@connectrpc/connect-node";

import { toConnectError } from "./errors.ts";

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

/** A smaller response fits into TCP's initial window, so compressing it would cost time on both sides and save no round trip. */
export const COMPRESS_MIN_BYTES = 12_000;

/** The headers in which Connect, its streams, gRPC and gRPC-Web name the compression of a request. */
const ENCODING_HEADERS = ["content-encoding", "connect-content-encoding", "grpc-encoding"];

/** Throws UNIMPLEMENTED, as for an unknown compression, if the request says that it is compressed with Brotli. */
export function rejectBrotli({ requestHeader, url }: HandlerContext): void {
  const codings = ENCODING_HEADERS.map((name) => requestHeader.get(name));
  if (![...codings, new URL(url).searchParams.get("compression")].includes(compressionBrotli.name)) return;
  throw toConnectError({
    code: Code.Unimplemented,
    reason: "UNIMPLEMENTED",
    // It does not say why, because a stranger may be asking.
    message: "This server does not accept Brotli for this call. Use gzip or no compression.",
  });
}

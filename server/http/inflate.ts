import * as zlib from "node:zlib";
import { Code, ConnectError } from "@connectrpc/connect";
import { type Reserve } from "./body-budget.ts";
import { messageTooLarge, toConnectError } from "../rpc/errors.ts";

/** A supported content coding, as named in HTTP, Connect and gRPC. */
export type Coding = "gzip" | "br";

const INFLATERS: Readonly<Record<Coding, () => zlib.Gunzip | zlib.BrotliDecompress>> = {
  gzip: zlib.createGunzip,
  br: zlib.createBrotliDecompress,
};

/** Whether the content coding is supported. */
export function isCoding(name: string | null | undefined): name is Coding {
  return name != null && Object.hasOwn(INFLATERS, name);
}

/**
 * Decompresses a message. A kilobyte can expand to a megabyte, so `reserve` is called for every chunk with the compressed
 * and decompressed sizes together.
 *
 * @throws ConnectError the error from `reserve`; MESSAGE_TOO_LARGE above `maxBytes`; INVALID_REQUEST if the data is
 * corrupt or has trailing bytes.
 */
export function inflate(
  coding: Coding,
  bytes: Uint8Array,
  maxBytes: number,
  reserve: Reserve,
): Promise<Uint8Array> {
  // Like connect-node, accept an empty frame that is flagged as compressed.
  if (bytes.byteLength === 0) return Promise.resolve(bytes);
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    const inflater = INFLATERS[coding]();
    inflater.on("data", (chunk: Buffer) => {
      size += chunk.byteLength;
      const rejection = size > maxBytes ? messageTooLarge(maxBytes) : reserve(bytes.byteLength + size);
      if (rejection === undefined) chunks.push(chunk);
      else inflater.destroy(rejection);
    });
    inflater.once("end", () => {
      if (inflater.bytesWritten === bytes.byteLength) resolve(Buffer.concat(chunks));
      else reject(decompressionFailed(coding, new Error("Trailing bytes after the compressed data.")));
    });
    inflater.once("error", (error) =>
      reject(error instanceof ConnectError ? error : decompressionFailed(coding, error)),
    );
    inflater.end(bytes);
  });
}

function decompressionFailed(coding: Coding, cause: unknown): ConnectError {
  return toConnectError(
    {
      code: Code.InvalidArgument,
      reason: "INVALID_REQUEST",
      message: `The message is not valid ${coding} data.`,
    },
    cause,
  );
}

import { closeSync, createReadStream, fstatSync, open } from "node:fs";
import { Socket } from "node:net";
import { addAbortSignal, type Readable } from "node:stream";
import { promisify } from "node:util";

import { UsageError } from "../command/usage-error.ts";

/** The input of `weir send`. */
export interface Input extends Disposable {
  /** The size in bytes, or undefined for a pipe, which can be read only once. */
  readonly size: number | undefined;
  /** Yields the bytes, and ends without an error when the signal aborts. */
  read(signal: AbortSignal): AsyncIterable<Buffer>;
}

const CHUNK_BYTES = 256 * 1024;

/**
 * Opens a file, a named pipe (waiting for its writer) or, for "-", standard input. Throws a UsageError if it cannot be
 * read.
 */
export async function openInput(name: string): Promise<Input> {
  if (name === "-") return inputOf(process.stdin, undefined);
  let fd: number;
  try {
    fd = await promisify(open)(name, "r");
  } catch (error) {
    throw new UsageError(`Cannot read ${name}: ${(error as Error).message}`);
  }
  const stat = fstatSync(fd);
  if (stat.isFile()) return inputOf(createReadStream("", { fd, highWaterMark: CHUNK_BYTES }), stat.size);
  // A socket read can be aborted; a file read cannot.
  if (stat.isFIFO()) return inputOf(new Socket({ fd, readable: true, writable: false }), undefined);
  closeSync(fd);
  throw new UsageError(`Cannot read ${name}: it is neither a file nor a pipe.`);
}

function inputOf(stream: Readable, size: number | undefined): Input {
  return {
    size,
    async *read(signal) {
      try {
        for await (const chunk of addAbortSignal(signal, stream)) yield chunk as Buffer;
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    },
    [Symbol.dispose]: () => void stream.destroy(),
  };
}

import { fstatSync, ftruncateSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** A command's standard output. */
export interface Output {
  readonly isTerminal: boolean;
  /** Whether written text is buffered on its way to the reader, and lost if the reader exits. */
  readonly isPipe: boolean;
  /** Aborted when the reader closes the pipe, as `head` does once it has enough lines. */
  readonly closed: AbortSignal;
  /**
   * Writes text at the reader's pace. Resolves with false if the reader has closed the pipe, or has not taken the text
   * within a second after a stop. Rejects with an OutputError if the write fails; a file then contains none of the
   * text.
   */
  write(text: string): Promise<boolean>;
  /** Whether the reader closed the pipe because it had enough, rather than being stopped together with this command. */
  wasClosedByReader(): Promise<boolean>;
  /**
   * Returns the exit code, or exits with it if unwritten output would keep the process waiting for a stalled reader.
   */
  end(code: number): number;
}

/** Standard output cannot be written, for example because the disk is full. */
export class OutputError extends Error {
  override readonly name = "OutputError";
}

/** After a stop, a slow reader has this long to take the pending write, so that it gets whole lines. */
const GRACE_MS = 1_000;
/** Ctrl-C also kills the reader, and the closed pipe can be noticed this long before the signal. */
const SIGNAL_DELAY_MS = 100;

/** Opens standard output. `stop` is the command's stop signal, if it has one. */
export function openOutput(stop?: AbortSignal): Output {
  const { stdout } = process;
  const closed = new AbortController();
  const stat = fstatSync(stdout.fd);
  const isFile = stat.isFile();
  let abandonWrite = (): void => {};
  stop?.addEventListener("abort", () => setTimeout(() => abandonWrite(), GRACE_MS).unref());
  return {
    isTerminal: stdout.isTTY,
    isPipe: stat.isFIFO() || stat.isSocket(),
    closed: closed.signal,
    write: (text) =>
      new Promise((resolve, reject) => {
        abandonWrite = () => resolve(false);
        const end = (error?: NodeJS.ErrnoException | null): void => {
          if (error?.code === "EPIPE") closed.abort(new Error("The reader closed the pipe."));
          else if (error) reject(new OutputError(`Cannot write to standard output: ${error.message}`));
          resolve(!error);
        };
        if (isFile) end(appendAtomically(stdout.fd, text));
        else stdout.write(text, end);
      }),
    async wasClosedByReader() {
      if (closed.signal.aborted) await sleep(SIGNAL_DELAY_MS, undefined, { signal: stop }).catch(() => {});
      return closed.signal.aborted && stop?.aborted !== true;
    },
    end(code) {
      if (stdout.writableLength === 0) return code;
      process.stderr.write(
        "The reader has stalled. Its last line may be incomplete, and will be repeated when you resume.\n",
      );
      process.exit(code);
    },
  };
}

/**
 * Appends all of the text or none of it, so that a resumed run never continues a partial line. Returns the error, if
 * any.
 */
function appendAtomically(file: number, text: string): NodeJS.ErrnoException | undefined {
  const bytes = Buffer.from(text);
  const { size } = fstatSync(file);
  let written = 0;
  try {
    while (written < bytes.length) written += writeSync(file, bytes, written);
    return undefined;
  } catch (error) {
    // Do not truncate if another process has appended too.
    if (fstatSync(file).size === size + written) ftruncateSync(file, size);
    return error as NodeJS.ErrnoException;
  }
}

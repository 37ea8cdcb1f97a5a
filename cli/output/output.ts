import { fstatSync, ftruncateSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** Where a command writes what it finds. */
export interface Output {
  /** Whether people read it. */
  readonly isTerminal: boolean;
  /** Whether what is written is on its way for a while, and lost where its reader ends meanwhile. */
  readonly isPipe: boolean;
  /** Raised when its reader has gone away, such as `head` once it has its lines. */
  readonly closed: AbortSignal;
  /**
   * Writes text, at the pace of its reader. Resolves with whether all of it is written: it is not where the reader has gone away,
   * or has not taken it a second after a stop. Rejects with an OutputError where it cannot be written; a file then has nothing of it.
   */
  write(text: string): Promise<boolean>;
  /** Whether its reader has gone away of itself, and not with the command: then whoever closed the pipe has what was wanted. */
  wasClosedByReader(): Promise<boolean>;
  /** Gives the exit code back, or ends the process with it where that would go on waiting for a reader that stands still. */
  end(code: number): number;
}

/** Standard output cannot be written, such as on a full disk. */
export class OutputError extends Error {
  override readonly name = "OutputError";
}

/** So long a reader has after a stop for what it is being given, in milliseconds: one that is only slow gets whole lines. */
const GRACE_MS = 1_000;
/** Ctrl-C ends the reader as well, which may be seen so long before the signal. */
const SIGNAL_DELAY_MS = 100;

/** Standard output, for a command that the signal stops, if it has one. */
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
          if (error?.code === "EPIPE") closed.abort(new Error("The reader has gone away."));
          else if (error) reject(new OutputError(`Standard output cannot be written: ${error.message}`));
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
        "The reader stands still: what it has got last may be cut, and comes again then.\n",
      );
      process.exit(code);
    },
  };
}

/** Writes to the end of a file, or nothing: to half a line the next one would be added. Gives what the file system says. */
function appendAtomically(file: number, text: string): NodeJS.ErrnoException | undefined {
  const bytes = Buffer.from(text);
  const { size } = fstatSync(file);
  let written = 0;
  try {
    while (written < bytes.length) written += writeSync(file, bytes, written);
    return undefined;
  } catch (error) {
    // Where others write there too, theirs stays.
    if (fstatSync(file).size === size + written) ftruncateSync(file, size);
    return error as NodeJS.ErrnoException;
  }
}

import { writeSync } from "node:fs";

// Writes log lines to standard output without waiting for its reader. Each line is written at once, so a crash loses
// nothing that standard output would have accepted. Lines that it does not accept wait in a bounded buffer.

/** A restore depends on the "audit" lines, so each kind has its own space in the buffer. */
export type LineKind = "audit" | "other";

const MAX_BYTES_PER_KIND = 1_048_576;
const RETRY_MS = 20;
const EXIT_FLUSH_MS = 2_000;

const dropped = { audit: 0, other: 0 };
let auditDroppedAt = -Infinity;

/** How many log lines this process has dropped since it started. */
export const droppedLines: Readonly<Record<LineKind, number>> = dropped;

/** The milliseconds since this process last dropped an audit line. Infinity if it never has. */
export function msSinceAuditLineDropped(): number {
  return performance.now() - auditDroppedAt;
}

/**
 * Returns a function that writes a line, and never throws. The exit of the process waits up to two seconds for buffered lines.
 *
 * @param onRecovered is called with the number of dropped lines once standard output has caught up.
 */
export function openStdout(onRecovered: (count: number) => void): (line: string, kind: LineKind) => void {
  const queue: { bytes: Buffer; readonly kind: LineKind }[] = [];
  const queuedBytes = { audit: 0, other: 0 };
  let unreported = 0;
  let retry: NodeJS.Timeout | undefined;

  function drop(kind: LineKind): void {
    dropped[kind] += 1;
    unreported += 1;
    if (kind === "audit") auditDroppedAt = performance.now();
  }

  /** Writes as much as standard output accepts. Returns whether the rest waits for a slow reader. */
  function flush(): boolean {
    try {
      // One write for each line, so that the lines of processes that share a pipe do not mix.
      for (let line = queue[0]; line !== undefined; line = queue[0]) {
        const written = writeWithoutBlocking(line.bytes);
        queuedBytes[line.kind] -= written;
        line.bytes = line.bytes.subarray(written);
        if (line.bytes.length === 0) queue.shift();
      }
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // The reader is gone. Other errors, such as a full disk, can pass.
      if (code === "EPIPE") {
        for (const { kind } of queue.splice(0)) drop(kind);
        queuedBytes.audit = queuedBytes.other = 0;
      } else retry = retry?.refresh() ?? setTimeout(flush, RETRY_MS).unref();
      return code === "EAGAIN";
    }
    const count = unreported;
    unreported = 0;
    if (count > 0) onRecovered(count);
    return queue.length > 0;
  }

  process.on("exit", () => {
    const deadline = performance.now() + EXIT_FLUSH_MS;
    // Timers no longer run, so this sleeps synchronously.
    const sleeper = new Int32Array(new SharedArrayBuffer(4));
    while (flush() && performance.now() + RETRY_MS < deadline) Atomics.wait(sleeper, 0, 0, RETRY_MS);
  });

  return (line, kind) => {
    const isFull = (): boolean => queuedBytes[kind] >= MAX_BYTES_PER_KIND;
    if (isFull()) flush();
    if (isFull()) return drop(kind);
    const bytes = Buffer.from(line);
    queue.push({ bytes, kind });
    queuedBytes[kind] += bytes.length;
    flush();
  };
}

/** Keeps the warnings of Node.js from freezing the process, because standard error often has the same reader. */
export function unblockStderr(): void {
  const unblock = (): void => setBlocking(process.stderr, false);
  unblock();
  process.prependListener("warning", unblock);
}

function writeWithoutBlocking(bytes: Buffer): number {
  // Processes that share a pipe also share its mode, and Node.js resets the mode when one of them starts or exits.
  setBlocking(process.stdout, false);
  try {
    return writeSync(1, bytes);
  } finally {
    // The shell, and a command that prints its result, expect a terminal to block.
    if (process.stdout.isTTY) setBlocking(process.stdout, true);
  }
}

/** Node.js has no public API for this. A stream to a regular file has no handle. */
function setBlocking(stream: NodeJS.WriteStream, isBlocking: boolean): void {
  type WithHandle = { readonly _handle?: { setBlocking?(isBlocking: boolean): void } };
  (stream as WithHandle)._handle?.setBlocking?.(isBlocking);
}

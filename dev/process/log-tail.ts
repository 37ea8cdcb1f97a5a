import { closeSync, fstatSync, openSync, readFileSync, readSync } from "node:fs";

const LINES = 8;
const BYTES = 8192;
/** Node.js prints so many of these lines after an uncaught error that they would push out its message. */
const NOISE = /^\s+at .*\b(node:|node_modules\/)|^Node\.js v[\d.]+$|^\s*}?$|: \[Getter\/Setter\]$/;

/** The last lines of a text, without the stack frames of Node.js and libraries, and indented for a terminal. */
export function tailText(text: string): string {
  return text
    .trimEnd()
    .split("\n")
    .filter((line) => !NOISE.test(line))
    .slice(-LINES)
    .map((line) => `    ${line}`)
    .join("\n");
}

/** The last lines of a log after byte offset `start`, indented for a terminal and followed by the log's path. */
export function tailOf(file: string, start: number): string {
  return `${tailText(readEnd(file, start) || "(nothing was written)")}\n  log: ${file}`;
}

/** Whether the log matches the pattern after byte offset `start`. */
export function hasLine(file: string, start: number, line: RegExp): boolean {
  return line.test(readFileSync(file).subarray(start).toString("utf8"));
}

function readEnd(file: string, start: number): string {
  let handle: number;
  try {
    handle = openSync(file, "r");
  } catch {
    return "(no log was written)";
  }
  try {
    const { size } = fstatSync(handle);
    // A log that has become shorter was rotated.
    const own = start > size ? size : size - start;
    const buffer = Buffer.alloc(Math.min(own, BYTES));
    const read = readSync(handle, buffer, 0, buffer.length, size - buffer.length);
    return buffer.toString("utf8", 0, read);
  } finally {
    closeSync(handle);
  }
}

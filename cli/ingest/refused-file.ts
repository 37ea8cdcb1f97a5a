import { createHash, type Hash } from "node:crypto";
import { closeSync, existsSync, fstatSync, ftruncateSync, openSync, readSync, writeFileSync } from "node:fs";
import { parse, format, resolve } from "node:path";

import { UsageError } from "../command/usage-error.ts";

/** The NDJSON file that lists rejected records (`--refused`). */
export interface RefusedFile {
  readonly path: string;
  readonly bytes: number;
  /** The hash of the whole file. */
  readonly sha256: string;
  /** Appends a line. Throws on a file system error. */
  write(line: string): void;
  close(): void;
}

/** The prefix of every line. */
export const LINE_START = '{"line":';

/** How many numbered names to try. */
const MAX_NAMES = 1_000;
const CHUNK_BYTES = 1024 * 1024;

/**
 * Creates a new file, and never overwrites one. If the name is taken, it throws a UsageError for an explicit name, and
 * otherwise uses the next free one, such as "orders.refused-2.ndjson". Also throws a UsageError if the file cannot be
 * created.
 */
export function createRefusedFile(path: string, isExplicit: boolean): RefusedFile {
  for (let number = 1; number <= MAX_NAMES; number++) {
    const name = numbered(path, number);
    try {
      return toRefusedFile(name, openSync(name, "wx"), { bytes: 0, hash: createHash("sha256") });
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      if (code !== "EEXIST") throw new UsageError(`Cannot create the file for refused records: ${message}`);
      if (isExplicit) {
        throw new UsageError(
          `--refused: ${path} already exists and will not be overwritten. Choose a new file name.`,
        );
      }
    }
  }
  throw new UsageError(
    `${path} and its numbered variants up to ${String(MAX_NAMES)} already exist. Choose another name with --refused.`,
  );
}

/** Says which refused files with this default name exist besides `own`, the file of this run, or returns "". */
export function describeEarlierFiles(path: string, own: string): string {
  const names: string[] = [];
  for (let number = 1; number <= MAX_NAMES && existsSync(numbered(path, number)); number++)
    names.push(numbered(path, number));
  const earlier = names.filter((name) => resolve(name) !== resolve(own));
  return earlier.length === 0
    ? ""
    : `Records that were refused earlier are kept until you delete them: ${earlier.join(", ")}\n`;
}

/**
 * Reopens the file of an earlier run and truncates it to its size in the saved state, because later records will be
 * processed again. Throws a UsageError if the file is missing or was modified.
 */
export function reopenRefusedFile(
  path: string,
  saved: { readonly bytes: number; readonly sha256: string },
): RefusedFile {
  let file: number;
  try {
    file = openSync(path, "r+");
  } catch (error) {
    throw new UsageError(
      `Cannot open the refused records of the earlier run: ${(error as Error).message}. ${ADVICE}`,
    );
  }
  const { hash, rest } = hashPrefix(file, saved.bytes);
  const isOwnOutput = rest.split("\n").every((line) => line.startsWith(LINE_START.slice(0, line.length)));
  if (hash.copy().digest("hex") !== saved.sha256 || !isOwnOutput) {
    closeSync(file);
    throw new UsageError(`${path} was modified after the earlier run wrote it. ${ADVICE}`);
  }
  closeSync(file);
  file = openSync(path, "a");
  ftruncateSync(file, saved.bytes);
  return toRefusedFile(path, file, { bytes: saved.bytes, hash });
}

const ADVICE =
  "Restore the file, or delete the .weir-send.json file next to the input to send everything again, which is safe.";

function toRefusedFile(
  path: string,
  file: number,
  from: { readonly bytes: number; readonly hash: Hash },
): RefusedFile {
  const { hash } = from;
  let { bytes } = from;
  return {
    path,
    get bytes() {
      return bytes;
    },
    get sha256() {
      return hash.copy().digest("hex");
    },
    write(line) {
      const text = `${line}\n`;
      writeFileSync(file, text);
      bytes += Buffer.byteLength(text);
      hash.update(text);
    },
    close: () => closeSync(file),
  };
}

/** Returns the hash of the first `bytes` bytes, and the text after them. */
function hashPrefix(file: number, bytes: number): { readonly hash: Hash; readonly rest: string } {
  const hash = createHash("sha256");
  const chunk = Buffer.alloc(CHUNK_BYTES);
  for (let at = 0; at < bytes;) {
    const read = readSync(file, chunk, 0, Math.min(CHUNK_BYTES, bytes - at), at);
    if (read === 0) break;
    hash.update(chunk.subarray(0, read));
    at += read;
  }
  const rest = Buffer.alloc(Math.max(0, fstatSync(file).size - bytes));
  readSync(file, rest, 0, rest.length, bytes);
  return { hash, rest: rest.toString("utf8") };
}

function numbered(path: string, number: number): string {
  if (number === 1) return path;
  const { dir, name, ext } = parse(path);
  return format({ dir, name: `${name}-${String(number)}`, ext });
}

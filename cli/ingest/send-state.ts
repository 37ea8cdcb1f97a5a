import { randomUUID } from "node:crypto";
import { linkSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";

import { UsageError } from "../command/usage-error.ts";

/** The saved progress of `weir send`. */
export interface SendState {
  readonly url: string;
  /** How many input records are finished. `refused` of them were rejected. */
  readonly records: number;
  readonly refused: number;
  /** The hash of the finished records, used to check that a resumed run has the same input. */
  readonly sha256: string;
  /** The refused file, relative to the state file's folder, or "" if there is none. */
  readonly refusedFile: string;
  /** The size and hash of that file when the state was saved. */
  readonly refusedBytes: number;
  readonly refusedSha256: string;
}

/** A state file, owned by one run at a time. */
export interface StateFile {
  /** The state left by an earlier run. */
  readonly found: SendState | undefined;
  /** Throws a UsageError if another run has taken over the file, or a file system error. */
  save(state: SendState): void;
  /** Saves the state and unlocks the file. */
  release(state: SendState): void;
  remove(): void;
}

/**
 * `mark` is a random value that the owner changes on every save, or "" if there is no owner. A process id would not
 * work, because two containers that share a folder can have the same one.
 */
interface StoredState extends SendState {
  readonly mark: string;
}

const FIELD_TYPES = {
  url: "string",
  records: "number",
  refused: "number",
  sha256: "string",
  refusedFile: "string",
  refusedBytes: "number",
  refusedSha256: "string",
  mark: "string",
} satisfies Record<keyof StoredState, string>;

/** A live run saves four times a second, so an owner that has not saved for this long is dead. */
const STALE_MS = 3_000;
const POLL_MS = 100;

/**
 * Locks a state file, creating it if needed. If a killed run left it locked, this first waits three seconds for a
 * heartbeat. Throws a UsageError if another run owns the file, or if it cannot be created, is invalid or belongs to
 * another server.
 */
export function openStateFile(path: string, initial: SendState): StateFile {
  const found = read(path);
  if (found !== undefined && found.mark !== "" && isBeingUpdated(path, found.mark)) throw inUseError(path);
  if (found !== undefined && found.records > 0 && found.url !== initial.url) {
    throw new UsageError(
      `An earlier run to ${found.url} was interrupted. Finish it with that --url, or delete ${path} to start over.`,
    );
  }
  let mark: string = randomUUID();
  const write = (state: SendState, next: string): void => {
    writeFileSync(`${path}.new`, `${JSON.stringify({ ...state, mark: next })}\n`);
    renameSync(`${path}.new`, path);
    mark = next;
  };
  try {
    if (found === undefined) createExclusively(path, { ...initial, mark });
    else write(found, mark);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "EEXIST") throw inUseError(path);
    throw new UsageError(
      `Cannot save progress next to the input file: ${message}. Send it on standard input instead: weir send - < FILE`,
    );
  }
  const assertOwner = (): void => {
    const now = read(path);
    if (now !== undefined && now.mark !== mark) throw inUseError(path);
  };
  return {
    found,
    save(state) {
      assertOwner();
      write(state, randomUUID());
    },
    release(state) {
      assertOwner();
      write(state, "");
    },
    remove: () => rmSync(path, { force: true }),
  };
}

/**
 * Creates the file, so that only one of several concurrent runs succeeds. The file appears complete or not at all,
 * unless the file system lacks hard links.
 */
function createExclusively(path: string, state: StoredState): void {
  const temporary = `${path}.${state.mark}`;
  const text = `${JSON.stringify(state)}\n`;
  try {
    writeFileSync(temporary, text);
    try {
      linkSync(temporary, path);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EEXIST") throw error;
      writeFileSync(path, text, { flag: "wx" });
    }
  } finally {
    rmSync(temporary, { force: true });
  }
}

function inUseError(path: string): UsageError {
  return new UsageError(`Another run is sending this file and writing ${path}. Wait for it to finish.`);
}

/** Whether the file's mark changes, which means that its owner is alive. */
function isBeingUpdated(path: string, mark: string): boolean {
  const sleeper = new Int32Array(new SharedArrayBuffer(4));
  for (let waited = 0; waited < STALE_MS; waited += POLL_MS) {
    Atomics.wait(sleeper, 0, 0, POLL_MS);
    if (read(path)?.mark !== mark) return true;
  }
  return false;
}

function read(path: string): StoredState | undefined {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw new UsageError(`Cannot read the progress of the earlier run: ${(error as Error).message}`);
  }
  const state = parseState(text);
  if (state === undefined) {
    throw new UsageError(
      `${path} is not a valid progress file. Delete it to send the whole input again, which is safe.`,
    );
  }
  return state;
}

function parseState(text: string): StoredState | undefined {
  try {
    const state = JSON.parse(text) as Readonly<Record<string, unknown>> | null;
    const isComplete = Object.entries(FIELD_TYPES).every(([name, type]) => typeof state?.[name] === type);
    return isComplete ? (state as unknown as StoredState) : undefined;
  } catch {
    return undefined;
  }
}

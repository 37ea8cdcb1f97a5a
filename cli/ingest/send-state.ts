import { randomUUID } from "node:crypto";
import { linkSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";

import { UsageError } from "../command/usage-error.ts";

/** How far a sending has come. */
export interface SendState {
  readonly url: string;
  /** How many records of the input are settled, and how many of these were refused. */
  readonly records: number;
  readonly refused: number;
  /** Of the settled records' bytes, one after another: the same input begins with them. */
  readonly sha256: string;
  /** The file of refusals, seen from the folder of the state; "" where there is none. */
  readonly refusedFile: string;
  /** How long that file was at this point, and the SHA-256 of it. */
  readonly refusedBytes: number;
  readonly refusedSha256: string;
}

/** The file of a state, which one run at a time has. */
export interface StateFile {
  /** What an earlier run left. */
  readonly found: SendState | undefined;
  /** Throws a UsageError where another run has taken the file over, or what the file system says. */
  save(state: SendState): void;
  /** Lets another run have it. */
  release(state: SendState): void;
  remove(): void;
}

/**
 * A state with the mark of the run that is at it, which is another with each saving; "" where none is. Process ids would not do: in
 * two containers that share a folder they are the same.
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

/** A run that lives saves its state four times a second: one that does not for so long is dead. */
const STALE_MS = 3_000;
const POLL_MS = 100;

/**
 * Takes a state file, which is made where there is none; one that a run was killed at is watched for three seconds first. Throws a
 * UsageError where another run has it, where it cannot be made, and where what is there is no state, or that of a sending to
 * another server.
 */
export function openStateFile(path: string, initial: SendState): StateFile {
  const found = read(path);
  if (found !== undefined && found.mark !== "" && isBeingUpdated(path, found.mark)) throw inUseError(path);
  if (found !== undefined && found.records > 0 && found.url !== initial.url) {
    throw new UsageError(
      `An earlier run that sent to ${found.url} was broken off. Finish it with that --url, or delete ${path} to begin anew.`,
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
      `How far the sending is cannot be kept beside the file: ${message}. Send it as standard input: weir send - < FILE`,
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
 * Makes the file, of which there is none: of several runs that begin together one does. It is there whole, or not at all, but
 * where the file system has no links.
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
  return new UsageError(`Another run is sending this file, and writes ${path}. Wait for its end.`);
}

/** Whether a run writes the file, of which this is the mark that was seen. */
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
    throw new UsageError(`How far an earlier run came cannot be read: ${(error as Error).message}`);
  }
  const state = parseState(text);
  if (state === undefined) {
    throw new UsageError(
      `${path} is no state of a sending: delete it to send the whole input again, which does no harm.`,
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

import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";

import { createRefusedFile, LINE_START, type RefusedFile, reopenRefusedFile } from "./refused-file.ts";
import { openStateFile, type SendState, type StateFile } from "./send-state.ts";
import { UsageError } from "../command/usage-error.ts";

/** Why a record was refused. */
export interface Rejection {
  readonly reason: string;
  readonly message: string;
  readonly violations: readonly {
    readonly field: string;
    readonly description: string;
    readonly reason: string;
  }[];
}

/** How far a sending has come: every record up to a point has been acknowledged or refused. */
export interface Counts {
  readonly records: number;
  readonly refused: number;
}

/** Keeps what became of the records of an input, so that a later run can go on where this one was broken off. */
export interface Ledger extends Disposable {
  /** What earlier runs have settled. */
  readonly before: Counts;
  readonly counts: Counts;
  /** Up to which byte of the input every record is settled. */
  readonly position: number;
  /** The file of refusals, which is there where there are any. */
  readonly refused: string;
  /** How many records are held, from the first that has no outcome. */
  readonly waiting: number;
  /** How many bytes of the input these are. */
  readonly waitingBytes: number;
  /** Resolves with the outcome of the first record that has none; at once where all have. */
  readonly oldestSettled: Promise<void>;
  /**
   * Opens the next record of the input, in order. undefined: an earlier run has settled it. Throws a UsageError where the
   * input is not the one that the earlier run had.
   */
  open(record: LedgerRecord): OpenRecord | undefined;
  /**
   * Takes down how far it has come: several times a second, since others see by it that the run lives. Throws what the file system
   * says, and where another run has taken over.
   */
  save(this: void): void;
  /** Forgets the state, as there is nothing to go on with. Throws a UsageError where the earlier run had more records. */
  finish(): void;
}

/** A record of the input. */
export interface LedgerRecord {
  readonly raw: Buffer;
  readonly line: number;
  /** How many bytes of the input have been read with it. */
  readonly position: number;
}

/** A record whose outcome is awaited. Its methods throw where a refusal cannot be written down. */
export interface OpenRecord {
  acknowledge(): void;
  reject(rejection: Rejection): void;
  /** Ends the wait for its outcome, which is not known. */
  abandon(): void;
}

interface PendingRecord extends LedgerRecord {
  readonly done: PromiseWithResolvers<void>;
  rejection: Rejection | undefined;
  isSettled: boolean;
}

/** Where a ledger keeps what it knows. */
export interface LedgerFiles {
  /** undefined: the input cannot be read twice, and nothing is kept. */
  readonly state: string | undefined;
  /** The file of refusals of a new sending. */
  readonly refused: string;
  /** Whether the user gave that name: then no other is taken in its place. */
  readonly isRefusedExplicit: boolean;
  readonly url: string;
}

/**
 * A ledger that takes its state down in a file, where one is named, and the refusals in another. What a run that was
 * broken off had settled is passed over. Throws a UsageError, and changes nothing, where the state is of another server or
 * another run has it, and where the refusals cannot be written without harm to what is there.
 */
export function openLedger(files: LedgerFiles): Ledger {
  const emptyHash = createHash("sha256").digest("hex");
  const initial: SendState = {
    url: files.url,
    records: 0,
    refused: 0,
    sha256: emptyHash,
    refusedFile: "",
    refusedBytes: 0,
    refusedSha256: emptyHash,
  };
  const state = files.state === undefined ? undefined : openStateFile(files.state, initial);
  const start = state?.found ?? initial;
  const folder = dirname(files.state ?? "");
  let refusedFile: RefusedFile | undefined;
  let resumed: SendState;
  try {
    refusedFile = openRefusedFile(files, start, folder);
    resumed = { ...start, refusedFile: relative(folder, refusedFile.path) };
    state?.save(resumed);
  } catch (error) {
    refusedFile?.close();
    if (refusedFile !== undefined && start.refusedFile === "") rmSync(refusedFile.path);
    releaseState(state, start);
    throw error;
  }
  const hash = createHash("sha256");
  /** Opened and not yet passed, in the order of the input. */
  const pending: PendingRecord[] = [];
  let [records, refused, position, waitingBytes] = [start.records, start.refused, 0, 0];
  /** So many of the settled records the input has still to show: until then it may be another one, of which nothing is saved. */
  let unverified = start.records;
  let isFinished = false;

  const currentState = (): SendState => {
    if (unverified > 0) return resumed;
    return {
      url: files.url,
      records,
      refused,
      sha256: hash.copy().digest("hex"),
      refusedFile: relative(folder, refusedFile.path),
      refusedBytes: refusedFile.bytes,
      refusedSha256: refusedFile.sha256,
    };
  };
  const inputChangedError = (): UsageError =>
    new UsageError(
      `The input is not the one of which an earlier run has sent ${String(start.records)} records: delete ${String(files.state)} to send all of it.`,
    );
  /** Passes the records that are settled up to the first that is not. */
  const advance = (): void => {
    let settled = 0;
    try {
      for (const entry of pending) {
        if (!entry.isSettled) break;
        if (entry.rejection !== undefined) {
          refusedFile.write(lineOf(entry, entry.rejection));
          refused += 1;
        }
        hash.update(entry.raw);
        ({ position } = entry);
        waitingBytes -= entry.raw.length;
        settled += 1;
      }
    } finally {
      pending.splice(0, settled);
      records += settled;
    }
  };

  return {
    before: { records: start.records, refused: start.refused },
    get counts() {
      return { records, refused };
    },
    get position() {
      return position;
    },
    refused: refusedFile.path,
    get waiting() {
      return pending.length;
    },
    get waitingBytes() {
      return waitingBytes;
    },
    get oldestSettled() {
      return pending[0]?.done.promise ?? Promise.resolve();
    },
    open(record) {
      if (unverified > 0) {
        hash.update(record.raw);
        if (unverified === 1 && hash.copy().digest("hex") !== start.sha256) throw inputChangedError();
        unverified -= 1;
        ({ position } = record);
        return undefined;
      }
      const done = Promise.withResolvers<void>();
      const { raw, line } = record;
      const entry: PendingRecord = {
        raw,
        line,
        position: record.position,
        done,
        rejection: undefined,
        isSettled: false,
      };
      pending.push(entry);
      waitingBytes += raw.length;
      const settle = (rejection?: Rejection): void => {
        entry.isSettled = true;
        entry.rejection = rejection;
        done.resolve();
        if (pending[0] === entry) advance();
      };
      return { acknowledge: () => settle(), reject: settle, abandon: () => done.resolve() };
    },
    save: () => state?.save(currentState()),
    finish() {
      if (unverified > 0) throw inputChangedError();
      state?.remove();
      isFinished = true;
    },
    [Symbol.dispose]() {
      const isEmpty = refusedFile.bytes === 0;
      refusedFile.close();
      try {
        if (!isFinished)
          releaseState(state, isEmpty ? { ...currentState(), refusedFile: "" } : currentState());
      } catch {
        // Another run has both files by now, or they cannot be written: what was saved last is what there is.
        return;
      }
      if (isEmpty) rmSync(refusedFile.path, { force: true });
    },
  };
}

/** The file of refusals, as the earlier run left it or new. */
function openRefusedFile(files: LedgerFiles, start: SendState, folder: string): RefusedFile {
  if (start.refusedFile === "") {
    if (resolve(files.refused) === resolve(`${String(files.state)}.new`)) {
      throw new UsageError(
        "--refused: the state of the sending is written by way of that file. Name another.",
      );
    }
    return createRefusedFile(files.refused, files.isRefusedExplicit);
  }
  const path = join(folder, start.refusedFile);
  if (files.isRefusedExplicit && resolve(path) !== resolve(files.refused)) {
    throw new UsageError(`--refused: an earlier run, which this one goes on with, wrote into ${path}.`);
  }
  const isNew = start.refusedBytes === 0 && !existsSync(path);
  return isNew
    ? createRefusedFile(path, files.isRefusedExplicit)
    : reopenRefusedFile(path, { bytes: start.refusedBytes, sha256: start.refusedSha256 });
}

/** A state of nothing is none. */
function releaseState(state: StateFile | undefined, last: SendState): void {
  if (last.records === 0) state?.remove();
  else state?.release(last);
}

function lineOf({ line, raw }: LedgerRecord, rejection: Rejection): string {
  const record = isUtf8(raw) ? { record: raw.toString("utf8") } : { record_base64: raw.toString("base64") };
  return `${LINE_START}${String(line)},${JSON.stringify({ ...rejection, ...record }).slice(1)}`;
}

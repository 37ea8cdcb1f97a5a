import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";

import { type RowOrigin } from "./record.ts";
import { createRefusedFile, LINE_START, type RefusedFile, reopenRefusedFile } from "./refused-file.ts";
import { openStateFile, type SendState, type StateFile } from "./send-state.ts";
import { UsageError } from "../command/usage-error.ts";
import { plural } from "../output/progress.ts";

/** Why a record was rejected. */
export interface Rejection {
  readonly reason: string;
  readonly message: string;
  readonly violations: readonly {
    readonly field: string;
    readonly description: string;
    readonly reason: string;
  }[];
}

/** How many leading records are finished (acknowledged or rejected), and how many of those were rejected. */
export interface Counts {
  readonly records: number;
  readonly refused: number;
}

/** Tracks the outcome of each input record, so that a later run can resume an interrupted one. */
export interface Ledger extends Disposable {
  /** The counts from earlier runs. */
  readonly before: Counts;
  readonly counts: Counts;
  /** The byte offset in the input up to which every record is finished. */
  readonly position: number;
  /** The path of the refused file, which is kept only if a record was rejected. */
  readonly refused: string;
  /** How many records are held in memory, starting with the oldest unfinished one. */
  readonly waiting: number;
  /** The total size of those records. */
  readonly waitingBytes: number;
  /** Resolves when the oldest unfinished record is finished or abandoned, or immediately if there is none. */
  readonly oldestFinished: Promise<void>;
  /**
   * Registers the next input record. Returns undefined if an earlier run finished it. Throws a UsageError if the input
   * differs from that run's.
   */
  open(record: LedgerRecord): OpenRecord | undefined;
  /**
   * Saves the progress. Call it several times a second, because other runs use it as a heartbeat. Throws on a file
   * system error, or if another run has taken over.
   */
  save(this: void): void;
  /** Deletes the state after a complete run. Throws a UsageError if an earlier run had more records. */
  finish(): void;
}

/** An input record. */
export interface LedgerRecord {
  readonly raw: Buffer;
  readonly line: number;
  /** The byte offset in the input just after this record. */
  readonly position: number;
  /** The header of a CSV row, without which the row could not be sent again from the refused file. */
  readonly header?: string | undefined;
  /** The same for a row that is a payload. */
  readonly row?: RowOrigin | undefined;
}

/** A record waiting for its outcome. The methods throw if the refused file cannot be written. */
export interface OpenRecord {
  acknowledge(): void;
  reject(rejection: Rejection): void;
  /** Stops waiting, and leaves the outcome unknown. */
  abandon(): void;
}

interface PendingRecord extends LedgerRecord {
  readonly done: PromiseWithResolvers<void>;
  rejection: Rejection | undefined;
  isFinished: boolean;
}

/** The files that a ledger writes. */
export interface LedgerFiles {
  /** The state file, or undefined if the input cannot be read twice. */
  readonly state: string | undefined;
  /** The refused file to use unless an earlier run already has one. */
  readonly refused: string;
  /** Whether the user chose that name, in which case no other name is tried. */
  readonly isRefusedExplicit: boolean;
  readonly url: string;
  /** The options that decide which events the records become. A run resumes only if they are the same. */
  readonly options?: object | undefined;
}

/**
 * Opens a ledger that saves its progress in the state file, if there is one, and rejected records in the refused file.
 * It skips records that an interrupted run finished. Throws a UsageError, without changing anything, if the state
 * belongs to another server or a running process, or if writing the refused file would destroy existing data.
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
  const hash = createHash("sha256").update(files.options === undefined ? "" : JSON.stringify(files.options));
  /** In input order, starting with the oldest unfinished record. */
  const pending: PendingRecord[] = [];
  let [records, refused, position, waitingBytes] = [start.records, start.refused, 0, 0];
  /**
   * How many previously finished records must still be read. Until then the input may be a different one, so no progress
   * is saved.
   */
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
  const changed = files.options === undefined ? "The input has" : "The input or the options have";
  const inputChangedError = (): UsageError =>
    new UsageError(
      `${changed} changed since an earlier run sent ${plural(start.records, "record")}. Delete ${String(files.state)} to send all of it.`,
    );
  /** Counts and drops the leading finished records. */
  const advance = (): void => {
    let finished = 0;
    try {
      for (const entry of pending) {
        if (!entry.isFinished) break;
        if (entry.rejection !== undefined) {
          refusedFile.write(lineOf(entry, entry.rejection));
          refused += 1;
        }
        hash.update(entry.raw);
        ({ position } = entry);
        waitingBytes -= entry.raw.length;
        finished += 1;
      }
    } finally {
      pending.splice(0, finished);
      records += finished;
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
    get oldestFinished() {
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
      const { raw, line, header, row } = record;
      const entry: PendingRecord = {
        raw,
        line,
        header,
        row,
        position: record.position,
        done,
        rejection: undefined,
        isFinished: false,
      };
      pending.push(entry);
      waitingBytes += raw.length;
      const end = (rejection?: Rejection): void => {
        entry.isFinished = true;
        entry.rejection = rejection;
        done.resolve();
        if (pending[0] === entry) advance();
      };
      return { acknowledge: () => end(), reject: end, abandon: () => done.resolve() };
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
        // Another run has taken over both files, or they cannot be written. The last saved state stands.
        return;
      }
      if (isEmpty) rmSync(refusedFile.path, { force: true });
    },
  };
}

/** Reopens the refused file of an earlier run, or creates a new one. */
function openRefusedFile(files: LedgerFiles, start: SendState, folder: string): RefusedFile {
  if (start.refusedFile === "") {
    if (resolve(files.refused) === resolve(`${String(files.state)}.new`)) {
      throw new UsageError("--refused: that name is reserved for saving progress. Choose another.");
    }
    return createRefusedFile(files.refused, files.isRefusedExplicit);
  }
  const path = join(folder, start.refusedFile);
  if (files.isRefusedExplicit && resolve(path) !== resolve(files.refused)) {
    throw new UsageError(
      `--refused: the run being resumed wrote to ${path}. Use that file, or omit the option.`,
    );
  }
  const isNew = start.refusedBytes === 0 && !existsSync(path);
  return isNew
    ? createRefusedFile(path, files.isRefusedExplicit)
    : reopenRefusedFile(path, { bytes: start.refusedBytes, sha256: start.refusedSha256 });
}

/** Releases the state file, or deletes it if there is no progress to keep. */
function releaseState(state: StateFile | undefined, last: SendState): void {
  if (last.records === 0) state?.remove();
  else state?.release(last);
}

function lineOf({ line, raw, header, row }: LedgerRecord, rejection: Rejection): string {
  const record = isUtf8(raw) ? { record: raw.toString("utf8") } : { record_base64: raw.toString("base64") };
  return `${LINE_START}${String(line)},${JSON.stringify({ ...rejection, header, ...record, row }).slice(1)}`;
}

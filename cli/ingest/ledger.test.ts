import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type Ledger, type LedgerFiles, type LedgerRecord, openLedger } from "./ledger.ts";

let folder: string;
let files: LedgerFiles & { readonly state: string };
beforeEach(() => {
  // Skip the wait for another run's heartbeat. There is no other run unless a test simulates one.
  vi.spyOn(Atomics, "wait").mockReturnValue("timed-out");
  folder = mkdtempSync(join(tmpdir(), "weir-ledger-"));
  const [state, refused] = [join(folder, "state"), join(folder, "refused.ndjson")];
  files = { state, refused, isRefusedExplicit: false, url: "http://weir" };
});
afterEach(() => {
  vi.restoreAllMocks();
  rmSync(folder, { recursive: true });
});

const rejection = { reason: "TOO_LARGE", message: "it is too large", violations: [] };
const record = (text: string | number, line = 1): LedgerRecord => ({
  raw: Buffer.from(String(text)),
  line,
  position: line * 10,
});
const refusedLines = (): number[] =>
  !existsSync(files.refused)
    ? []
    : readFileSync(files.refused, "utf8")
        .split("\n")
        .filter((text) => text !== "")
        .map((text) => (JSON.parse(text) as { line: number }).line);

test("counts only the leading finished records", async () => {
  using ledger = openLedger(files);
  const [first, second, third] = [1, 2, 3].map((line) => ledger.open(record(line, line)));
  third?.reject(rejection);
  second?.acknowledge();
  expect(ledger.counts).toEqual({ records: 0, refused: 0 });
  expect(ledger.waiting).toBe(3);
  first?.acknowledge();
  await ledger.oldestFinished;
  expect(ledger.counts).toEqual({ records: 3, refused: 1 });
  expect(ledger.waiting).toBe(0);
  expect(JSON.parse(readFileSync(files.refused, "utf8"))).toEqual({ line: 3, ...rejection, record: "3" });
});

test("resumes an interrupted run, and deletes the state when finished", () => {
  {
    using ledger = openLedger(files);
    ledger.open(record("a", 1))?.acknowledge();
    ledger.open(record("b", 2))?.reject(rejection);
    ledger.open(record("c", 3));
    ledger.open(record("d", 4))?.reject(rejection);
    ledger.save();
  }
  using ledger = openLedger(files);
  const opened = ["a", "b", "c", "d"].map((text, index) => ledger.open(record(text, index + 1)));
  expect(opened.map((each) => each !== undefined)).toEqual([false, false, true, true]);
  for (const each of opened) each?.acknowledge();
  expect(ledger.counts).toEqual({ records: 4, refused: 1 });
  expect(refusedLines()).toEqual([2]);
  ledger.finish();
  expect(existsSync(files.state)).toBe(false);
});

test("does not resume with a different input, a shorter input or another server", () => {
  const begin = (): Ledger => {
    const ledger = openLedger(files);
    for (const text of ["a", "b"]) ledger.open(record(text, 1))?.acknowledge();
    ledger.save();
    return ledger;
  };
  begin();
  const other = openLedger(files);
  other.open(record("a", 1));
  expect(() => other.open(record("x", 2))).toThrow(/has changed since an earlier run sent 2 records/);
  const shorter = openLedger(files);
  shorter.open(record("a", 1));
  shorter.save();
  expect(() => shorter.finish()).toThrow(/has changed/);
  expect(() => openLedger({ ...files, url: "http://other" })).toThrow(/An earlier run to http:\/\/weir/);
});

test("rejects a different input every time, and still resumes with the original", () => {
  const send = (texts: readonly string[]): (string | undefined)[] => {
    using ledger = openLedger(files);
    return texts.map((text, index) => {
      const opened = ledger.open(record(text, index + 1));
      opened?.acknowledge();
      return opened && text;
    });
  };
  send(["a", "b"]);
  for (let run = 0; run < 2; run++) expect(() => send(["x", "y", "z"])).toThrow(/has changed/);
  expect(send(["a", "b", "c"])).toEqual([undefined, undefined, "c"]);
});

test("keeps earlier counts after a run that stopped while skipping finished records", () => {
  const play = (count: number): Ledger["counts"] => {
    using ledger = openLedger(files);
    for (let line = 1; line <= count; line++) ledger.open(record(line, line))?.reject(rejection);
    return ledger.counts;
  };
  for (const count of [3, 1, 3]) expect(play(count)).toEqual({ records: 3, refused: 3 });
});

test("preserves existing files, and leaves no empty refused file", () => {
  writeFileSync(files.refused, "mine\n");
  writeFileSync(join(folder, "refused-2.ndjson"), "");
  const before = readdirSync(folder);
  {
    using ledger = openLedger(files);
    ledger.open(record(1))?.acknowledge();
    ledger.finish();
  }
  expect(readdirSync(folder)).toEqual(before);
  {
    using ledger = openLedger({ ...files, state: undefined });
    expect(ledger.refused).toBe(join(folder, "refused-3.ndjson"));
    ledger.open(record(1))?.reject(rejection);
    ledger.save();
  }
  expect(readdirSync(folder)).toEqual([...before, "refused-3.ndjson"].toSorted());
  expect(readFileSync(files.refused, "utf8")).toBe("mine\n");
});

test("rejects an explicit refused file that already exists, and leaves nothing behind", () => {
  const asked = (refused: string): (() => Ledger) => {
    const path = join(folder, refused);
    return () => openLedger({ ...files, refused: path, isRefusedExplicit: true });
  };
  writeFileSync(join(folder, "input"), "{}\n");
  for (const taken of ["input", ".", "state"]) expect(asked(taken)).toThrow(/already exists/);
  expect(asked("state.new")).toThrow(/Choose another/);
  expect(asked("no/such/folder")).toThrow(/Cannot create the file for refused records: ENOENT/);
  expect(readdirSync(folder)).toEqual(["input"]);
  expect(readFileSync(join(folder, "input"), "utf8")).toBe("{}\n");
});

test("leaves no file behind if the state cannot be saved", () => {
  mkdirSync(`${files.state}.new`);
  expect(() => openLedger(files)).toThrow(/EISDIR/);
  expect(readdirSync(folder)).toEqual(["state.new"]);
});

test("does not resume if the refused file is missing, truncated, modified or renamed", () => {
  {
    using ledger = openLedger(files);
    for (const text of ["a", "b"]) ledger.open(record(text))?.reject(rejection);
    ledger.save();
  }
  const [state, written] = [files.state, files.refused].map((path) => readFileSync(path, "utf8"));
  for (const wrong of [
    "",
    written!.slice(0, -3),
    written!.replace("too", "TOO"),
    `${written!}a note of mine\n`,
  ]) {
    writeFileSync(files.refused, wrong);
    expect(() => openLedger(files)).toThrow(/was modified/);
    expect(readFileSync(files.refused, "utf8")).toBe(wrong);
  }
  writeFileSync(files.refused, written!);
  expect(() => openLedger({ ...files, refused: join(folder, "other"), isRefusedExplicit: true })).toThrow(
    /the run being resumed wrote to .*refused\.ndjson/,
  );
  renameSync(files.refused, join(folder, "moved"));
  expect(() => openLedger(files)).toThrow(/Cannot open the refused records/);
  expect(readFileSync(files.state, "utf8")).toBe(state);
  renameSync(join(folder, "moved"), files.refused);
  openLedger(files)[Symbol.dispose]();
  expect(readFileSync(files.refused, "utf8")).toBe(written);
});

test("leaves an invalid state file untouched", () => {
  for (const wrong of ["", "{", "{}", "null", "[]", '{"url":5}']) {
    writeFileSync(files.state, wrong);
    expect(() => openLedger(files)).toThrow(/is not a valid progress file/);
    expect(readFileSync(files.state, "utf8")).toBe(wrong);
  }
});

test("locks the state against other runs, even if they have the same process id", () => {
  using first = openLedger(files);
  first.open(record("a"))?.acknowledge();
  const isWriting = (ledger: Ledger): void =>
    void vi.mocked(Atomics.wait).mockImplementation(() => {
      ledger.save();
      return "timed-out";
    });
  isWriting(first);
  expect(() => openLedger(files)).toThrow(/Another run is sending this file/);
  vi.mocked(Atomics.wait).mockReturnValue("timed-out");
  using second = openLedger(files);
  expect(() => first.save()).toThrow(/Another run is sending this file/);
  // The second run holds the lock even while it is skipping finished records.
  isWriting(second);
  expect(() => openLedger(files)).toThrow(/Another run is sending this file/);
});

test("is not tied to a server to which nothing was sent", () => {
  {
    using ledger = openLedger(files);
    ledger.open(record("a"));
    ledger.save();
  }
  expect(readdirSync(folder)).toEqual([]);
  using ledger = openLedger({ ...files, url: "http://other" });
  expect(ledger.counts.records).toBe(0);
});

test("writes invalid UTF-8 as base64", () => {
  const raw = Buffer.from([0x7b, 0xff]);
  using ledger = openLedger(files);
  ledger.open({ raw, line: 1, position: 2 })?.reject(rejection);
  expect(JSON.parse(readFileSync(ledger.refused, "utf8"))).toEqual({
    line: 1,
    ...rejection,
    record_base64: raw.toString("base64"),
  });
});

test("drops rejections written after the last saved state", () => {
  // Not disposed, to simulate a killed run.
  const killed = openLedger(files);
  killed.open(record("a", 1))?.reject(rejection);
  killed.save();
  killed.open(record("b", 2))?.reject(rejection);
  expect(refusedLines()).toEqual([1, 2]);
  using ledger = openLedger(files);
  ledger.open(record("a", 1));
  ledger.open(record("b", 2))?.acknowledge();
  expect(refusedLines()).toEqual([1]);
});

test("records every rejection once, wherever runs are interrupted", async () => {
  const run = fc.record({
    finished: fc.array(fc.boolean(), { maxLength: 12 }),
    save: fc.boolean(),
    kill: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(fc.boolean(), { maxLength: 12 }), fc.array(run, { maxLength: 4 }), (isBad, runs) => {
      for (const path of [files.state, files.refused]) rmSync(path, { force: true });
      const play = (finished: readonly boolean[], save: boolean, kill: boolean): Ledger => {
        const ledger = openLedger(files);
        const records = isBad.map((_, index) => ledger.open(record(index, index)));
        for (const [index, opened] of records.entries()) {
          if (finished[index] === false) continue;
          if (isBad[index] === true) opened?.reject(rejection);
          else opened?.acknowledge();
        }
        if (save) ledger.save();
        if (!kill) ledger[Symbol.dispose]();
        return ledger;
      };
      for (const { finished, save, kill } of runs) play(finished, save, kill);
      const last = play([], false, true);
      const wanted = isBad.flatMap((bad, index) => (bad ? [index] : []));
      expect(last.counts).toEqual({ records: isBad.length, refused: wanted.length });
      expect(refusedLines()).toEqual(wanted);
      last.finish();
      last[Symbol.dispose]();
    }),
    { numRuns: 50 },
  );
});

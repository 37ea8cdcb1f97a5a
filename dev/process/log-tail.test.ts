import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";

import { describeExit, startChild } from "./child.ts";
import { tailOf } from "./log-tail.ts";

let folder: string;
let file: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "weir-tail-"));
  file = join(folder, "part.log");
});

afterEach(() => rmSync(folder, { recursive: true }));

it("describes an exit with the output of this run, not of an earlier one", async () => {
  writeFileSync(file, "FATAL: of yesterday\n");
  const child = await startChild({
    name: "part",
    command: "sh",
    args: ["-c", "echo of today; exit 3"],
    logFile: file,
  });
  await child.exited;
  expect(describeExit(child)).toBe(
    `part (process ${child.pid}) exited with code 3.\n    of today\n  log: ${file}`,
  );
});

it("shows a syntax error and where it is, however long its stack trace", async () => {
  const script = join(folder, "broken.mts");
  writeFileSync(script, "let a;\nconst = ;\nlet b;\n");
  const child = await startChild({ name: "part", command: process.execPath, args: [script], logFile: file });
  await child.exited;
  expect(describeExit(child)).toMatch(/broken\.mts:2\n.*SyntaxError/s);
});

it("says if nothing was written", async () => {
  writeFileSync(file, "of yesterday\n");
  const child = await startChild({ name: "part", command: "sh", args: ["-c", "exit 3"], logFile: file });
  await child.exited;
  expect(describeExit(child)).toContain("    (nothing was written)\n");
});

it("returns the last eight lines, and reads a rotated log from its start", () => {
  for (let line = 1; line <= 20; line++) appendFileSync(file, `${line}\n`);
  expect(tailOf(file, 0)).toBe(
    `${[13, 14, 15, 16, 17, 18, 19, 20].map((line) => `    ${line}\n`).join("")}  log: ${file}`,
  );
  writeFileSync(file, "new\n");
  expect(tailOf(file, 1000)).toBe(`    new\n  log: ${file}`);
});

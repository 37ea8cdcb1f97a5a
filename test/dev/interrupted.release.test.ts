import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, inject, it } from "vitest";

import { environment } from "../support/programs/launcher.ts";

const root = join(import.meta.dirname, "../..");

/** The TMPDIR of the interrupted command. */
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "weir-interrupted-"));
  // Otherwise, when the tests run as root, PostgreSQL's files go to a fallback folder.
  chmodSync(folder, 0o711);
});

afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** Sends a signal as soon as a temporary file exists, and returns the exit code. */
async function interrupt(args: readonly string[], signal: NodeJS.Signals): Promise<number | null> {
  const env = {
    ...environment(),
    TMPDIR: folder,
    WEIR_TEST_DATABASE_URL: inject("databaseUrl"),
  };
  const child = spawn(process.execPath, args, { cwd: root, env, stdio: "ignore" });
  const ended = once(child, "close") as Promise<[number | null]>;
  await expect.poll(() => readdirSync(folder), { interval: 10, timeout: 120_000 }).not.toEqual([]);
  child.kill(signal);
  return (await ended)[0];
}

describe.each(["SIGINT", "SIGTERM", "SIGHUP"] as const)("%s", { timeout: 180_000 }, (signal) => {
  it.each([
    ["the checks", ["dev/check.ts", "generated"]],
    [
      "a test run",
      [
        "node_modules/vitest/vitest.mjs",
        "run",
        "--project=integration",
        "test/postgres/schema/schema.test.ts",
      ],
    ],
  ])("leaves no temporary files after %s", async (_, args) => {
    expect(await interrupt(args, signal)).toBe(128 + constants.signals[signal]);
    expect(readdirSync(folder)).toEqual([]);
  });
});

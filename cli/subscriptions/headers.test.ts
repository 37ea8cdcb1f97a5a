import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";

import { readHeaders } from "./headers.ts";

test("reads values from the command line, the environment and files", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-headers-"));
  onTestFinished(() => {
    rmSync(folder, { recursive: true });
    vi.unstubAllEnvs();
  });
  writeFileSync(join(folder, "key"), "from a file\n");
  vi.stubEnv("HOOK_AUTH", "Bearer a=b");
  const options = {
    header: ["X-A: one:two"],
    headerEnv: ["Authorization=HOOK_AUTH"],
    headerFile: [`X-B=${folder}/key`],
  };
  expect(Object.fromEntries(await readHeaders(options))).toEqual({
    "x-a": "one:two",
    authorization: "Bearer a=b",
    "x-b": "from a file",
  });
});

test.each([
  [{ header: ["Bearer s3cret"] }, 'Write --header "NAME: VALUE"'],
  [{ header: ["X-A: s3cret", "x-a: s3cret"] }, "more than once"],
  [{ headerEnv: ["X-A=s3cret"] }, "variable of the header X-A is missing or empty"],
  [{ headerFile: ["X-A=s3cret"] }, "Cannot read the file of the header X-A (ENOENT)"],
])("rejects %j without quoting the value", async (options, message) => {
  const error = await readHeaders(options).then(() => "", String);
  expect(error).toContain(message);
  expect(error).not.toContain("s3cret");
});

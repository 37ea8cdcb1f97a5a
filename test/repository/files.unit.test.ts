import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

import { listFiles } from "../support/repository.ts";

function createFolder(files: Readonly<Record<string, string>>): string {
  const root = mkdtempSync(join(tmpdir(), "weir-files-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

test("the list of files leaves out what git would ignore, in a folder that is no clone", () => {
  const rules = { ".gitignore": "# Output\ndist/\n*.tgz\n\na/gen\n", "b/.gitignore": ".env\n/top\n" };
  const kept = [".env", ".github/ci.yaml", "a/distant", "atgz", "b/a/gen", "b/c/top", "top"];
  const ignored = [".git/HEAD", "a/dist/x", "a/gen/x", "a/.tgz", "b/c/.env", "b/top", "x.tgz"];
  const root = createFolder({
    ...rules,
    ...Object.fromEntries([...kept, ...ignored].map((path) => [path, ""])),
  });
  expect(listFiles(root)).toEqual([...Object.keys(rules), ...kept].toSorted());
});

test("a rule that it would misread is an error", () => {
  expect(() => listFiles(createFolder({ ".gitignore": "!kept\n" }))).toThrow('cannot read "!kept"');
});

import {
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

import { INSTALL_MS } from "../support/install-limit.ts";
import { ROOT, shell } from "../support/programs/package.ts";
import { expectStarter } from "./starter.ts";

const WEIR = `'${join(ROOT, "cli/weir.mjs")}'`;

function createFolder(): string {
  const folder = mkdtempDisposableSync(join(tmpdir(), "weir-init-"));
  onTestFinished(() => folder.remove());
  return folder.path;
}

test(
  "in a clone, it builds the SDK, and keeps the folder's other files",
  { timeout: INSTALL_MS },
  async () => {
    const cwd = createFolder();
    mkdirSync(join(cwd, "Bob's shop/src"), { recursive: true });
    writeFileSync(join(cwd, "Bob's shop/src/mine.ts"), "mine");
    await expectStarter(cwd, WEIR);
    expect(readFileSync(join(cwd, "Bob's shop/src/mine.ts"), "utf8")).toBe("mine");
  },
);

const write = (path: string): void => writeFileSync(path, "mine");

test.for([
  ["one of its files", "shop/tsconfig.json", write],
  ["a file that has another name in the starter project", "shop/.gitignore", write],
  ["a file in the place of a subfolder", "shop/src", write],
  ["a file in the place of the folder", "shop", write],
  ["a link that leads nowhere", "shop/src/weir.ts", (path: string) => symlinkSync("missing", path)],
] as const)("it changes nothing if it finds %s", async ([, name, create]) => {
  const cwd = createFolder();
  mkdirSync(dirname(join(cwd, name)), { recursive: true });
  create(join(cwd, name));
  const before = readdirSync(cwd, { recursive: true });
  await expect(shell(cwd, `${WEIR} init shop`)).rejects.toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining(`/${name}\nNothing was changed.`) as string,
  });
  expect(readdirSync(cwd, { recursive: true })).toEqual(before);
});

test.for(["", "''"])("it needs a folder's name, and not %j", async (argument) => {
  const cwd = createFolder();
  await expect(shell(cwd, `${WEIR} init ${argument}`)).rejects.toMatchObject({ code: 2 });
  expect(readdirSync(cwd)).toEqual([]);
});

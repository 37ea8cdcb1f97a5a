import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";

import { FILES, read } from "../support/markdown.ts";
import { shell } from "../support/programs/package.ts";

const STARTER = "examples/starter/";

/** Runs `weir init` in `cwd`, and checks that the project has the starter's files and the SDK that it depends on. */
export async function expectStarter(cwd: string, weir: string, env: NodeJS.ProcessEnv = {}): Promise<void> {
  const printed = await shell(cwd, `${weir} init "Bob's shop"`, env);
  const project = join(cwd, "Bob's shop");
  const files = FILES.filter((file) => file.startsWith(STARTER));
  expect(files).not.toEqual([]);
  for (const file of files) {
    const copy = file.slice(STARTER.length).replace("gitignore", ".gitignore");
    expect(readFileSync(join(project, copy), "utf8")).toBe(read(file));
  }
  const { dependencies } = JSON.parse(read(`${STARTER}package.json`));
  const packed = await shell(project, `tar -tzf ${dependencies["@weir/sdk"].replace("file:", "")}`);
  expect(packed.split("\n")).toEqual(
    expect.arrayContaining([
      "package/package.json",
      "package/dist/sdk/node.js",
      "package/dist/sdk/index.d.ts",
    ]),
  );

  // The printed commands reach this installation from the project's folder.
  const [cd, start] = printed.match(/(?<=^ {2})\S.*/gm)!;
  expect(await shell(cwd, `${cd} && ${start} --help && ls`, env)).toMatch(/^Usage: weir start[^]*^vendor$/m);
}

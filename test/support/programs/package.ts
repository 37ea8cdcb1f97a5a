import { execFile } from "node:child_process";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";

import { listFiles } from "../repository.ts";

export const ROOT: string = join(import.meta.dirname, "../../..");

/** A user's environment: no settings of Weir or npm's scripts, and none of this checkout's programs. */
export const USER_ENV: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(WEIR_|npm_|NODE_ENV$)/.test(name)),
  ),
  PATH: process.env["PATH"]
    ?.split(delimiter)
    .filter((folder) => !folder.includes("node_modules"))
    .join(delimiter),
};

/** Runs a line of sh as a user would, and returns its standard output. Rejects if it fails. */
export async function shell(cwd: string, line: string, env: NodeJS.ProcessEnv = {}): Promise<string> {
  const { stdout } = await promisify(execFile)("sh", ["-c", line], { cwd, env: { ...USER_ENV, ...env } });
  return stdout.trim();
}

/**
 * Commits a copy of the working tree to a new repository, so that uncommitted changes are tested too. With `only`, the copy
 * has just the files whose paths match.
 */
export async function copyRepository(folder: string, only?: RegExp): Promise<void> {
  for (const file of listFiles()) if (only?.test(file) ?? true) cpSync(join(ROOT, file), join(folder, file));
  const author = "-c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false";
  await shell(folder, `git init -q && git add . && git ${author} commit -qm copy`);
}

/** Runs `npm install` with these arguments in a new, empty project. */
export async function install(folder: string, args: string): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, "package.json"), "{}");
  await shell(folder, `npm install --prefer-offline --no-audit --no-fund --loglevel=error ${args}`);
}

/** Packs a copy of the working tree in `repository`, and installs the tarball in a new `project` without install scripts. */
export async function installTarball(repository: string, project: string): Promise<void> {
  await copyRepository(repository);
  symlinkSync(join(ROOT, "node_modules"), join(repository, "node_modules"));
  const tarball = await shell(repository, "npm pack --silent");
  await install(project, `--ignore-scripts '${join(repository, tarball)}'`);
}

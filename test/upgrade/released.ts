import { execFile } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

/** Weir 0.1.0. */
const RELEASED_COMMIT = "967abb7";
const ROOT = join(import.meta.dirname, "../..");

/** The released commit's files, in a temporary folder. */
export interface Released extends Disposable {
  readonly root: string;
  /** Runs one of its programs to the end, and returns what it printed. */
  run(entry: string, args: readonly string[], env: Readonly<Record<string, string>>): Promise<string>;
}

/** Extracts the released commit from git history. It runs on this checkout's dependencies. */
export async function checkOutReleased(): Promise<Released> {
  const exec = promisify(execFile);
  const root = realpathSync(mkdtempSync(join(tmpdir(), "weir-released-")));
  const archive = join(root, "released.tar");
  await exec("git", ["-c", "safe.directory=*", "archive", "--output", archive, RELEASED_COMMIT], {
    cwd: ROOT,
  }).catch((cause: unknown) => {
    throw new Error(`The upgrade test needs commit ${RELEASED_COMMIT}. Run: git fetch --unshallow`, {
      cause,
    });
  });
  await exec("tar", ["-xf", archive, "-C", root]);
  symlinkSync(join(ROOT, "node_modules"), join(root, "node_modules"));
  return {
    root,
    run: async (entry, args, env) =>
      (await exec(process.execPath, [entry, ...args], { cwd: root, env })).stdout,
    [Symbol.dispose]: () => rmSync(root, { recursive: true, force: true }),
  };
}

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { RELEASES } from "../../dev/releases.ts";

// What the tests know about this copy of the repository, which may be a download without `.git`.

const ROOT = join(import.meta.dirname, "../..");

/** The paths from `root` of all files that no `.gitignore` excludes. It does not need git. */
export function listFiles(root: string = ROOT): readonly string[] {
  const list = (folder: string, inherited: readonly RegExp[]): string[] => {
    const ignored = [...inherited, ...readIgnored(root, folder)];
    return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
      const path = folder + entry.name;
      if (entry.name === ".git" || ignored.some((pattern) => pattern.test(path))) return [];
      if (entry.isDirectory()) return list(`${path}/`, ignored);
      return entry.isFile() ? [path] : [];
    });
  };
  return list("", []).toSorted();
}

/** Reads a folder's `.gitignore`, as patterns for paths from the root. */
function readIgnored(root: string, folder: string): readonly RegExp[] {
  const file = join(root, folder, ".gitignore");
  if (!existsSync(file)) return [];
  const lines = readFileSync(file, "utf8").match(/^[^#\s].*/gm) ?? [];
  return lines.map((line) => {
    if (/^!|\*\*|[?[\\]/.test(line))
      throw new Error(`The tests cannot read "${line}" in ${file}. Use only names, "/" and "*".`);
    const pattern = line.trim().replace(/\/$/, "");
    // A pattern with a slash is relative to its folder, and any other matches at every depth.
    const start = pattern.includes("/") ? `^${escapeRegExp(folder)}` : "(^|/)";
    const parts = pattern.replace(/^\//, "").split("*");
    return new RegExp(`${start}${parts.map(escapeRegExp).join("[^/]*")}$`);
  });
}

function escapeRegExp(text: string): string {
  return text.replaceAll(/[^\w/]/g, "\\$&");
}

let isComplete: boolean | undefined;

/**
 * Whether the git history has every release. If not, it says that the tests which need them are skipped. With
 * WEIR_TEST_INTEROP=required, it throws instead.
 */
export function hasHistory(): boolean {
  if (isComplete !== undefined) return isComplete;
  const args = ["-c", "safe.directory=*", "rev-list", "--no-walk", ...Object.values(RELEASES), "--"];
  const isFound = spawnSync("git", args, { cwd: ROOT, stdio: "ignore" }).status === 0;
  if (!isFound) {
    const missing =
      "Tests with earlier releases need the git history. Clone the repository, or run `git fetch --unshallow`.";
    if (process.env["WEIR_TEST_INTEROP"] === "required") throw new Error(missing);
    process.stderr.write(`\nSKIPPED: ${missing}\nSet WEIR_TEST_INTEROP=required to make this a failure.\n\n`);
  }
  return (isComplete = isFound);
}

import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { UsageError } from "../command/usage-error.ts";

const ROOT = new URL("../../", import.meta.url);

/**
 * Replaces this process with one of Weir's scripts, so that signals and the exit code need no forwarding. `name` selects the
 * Node.js flags in runtime/node-flags.json.
 */
export function execScript(name: string, script: string, args: readonly string[] = []): never {
  if (process.platform === "win32" || process.execve === undefined)
    throw new UsageError("This command runs only on Linux and macOS. On Windows, use WSL.");
  const file = readFileSync(new URL("runtime/node-flags.json", ROOT), "utf8");
  const { all = [], [name]: own = [] } = JSON.parse(file) as Record<string, readonly string[]>;
  const path = fileURLToPath(new URL(script, ROOT));
  const argv = [process.execPath, ...all, ...own, ...process.execArgv, path, ...args];
  return process.execve(process.execPath, argv, process.env);
}

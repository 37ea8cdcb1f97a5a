import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { UsageError } from "../command/usage-error.ts";

const ROOT = new URL("../../", import.meta.url);

/**
 * Replaces this process with one of Weir's scripts, so that signals and the exit code need no forwarding. `settings`
 * override the environment.
 */
export function execScript(
  name: string,
  script: string,
  args: readonly string[] = [],
  settings: Readonly<Record<string, string>> = {},
): never {
  if (process.platform === "win32" || process.execve === undefined)
    throw new UsageError("This command runs only on Linux and macOS. On Windows, use WSL.");
  restoreBlockingOutput();
  return process.execve(process.execPath, [process.execPath, ...scriptArguments(name, script), ...args], {
    ...allocatorSettings(name),
    ...process.env,
    ...settings,
  });
}

/**
 * By default, glibc keeps freed arrays of up to 32 MiB for itself, and has a pool for each thread. After a few large
 * aggregations, that takes a fifth of a small container. It reads these settings only when a process starts.
 */
function allocatorSettings(name: string): Readonly<Record<string, string>> {
  const file = readFileSync(new URL("lib/runtime/allocator.json", ROOT), "utf8");
  return (JSON.parse(file) as Record<string, Record<string, string>>)[name] ?? {};
}

/**
 * Node.js makes its output pipes non-blocking, and undoes that on exit but not on execve. The later commands of a shell
 * script share those pipes, and would fail whenever one is full. Node.js has no public API for this.
 */
function restoreBlockingOutput(): void {
  type WithHandle = { readonly _handle?: { setBlocking?(isBlocking: boolean): void } };
  for (const stream of [process.stdout, process.stderr]) (stream as WithHandle)._handle?.setBlocking?.(true);
}

/** The arguments with which Node.js runs one of Weir's scripts. `name` selects the flags in lib/runtime/node-flags.json. */
export function scriptArguments(name: string, script: string): string[] {
  const file = readFileSync(new URL("lib/runtime/node-flags.json", ROOT), "utf8");
  const { all = [], [name]: own = [] } = JSON.parse(file) as Record<string, readonly string[]>;
  return [...all, ...own, ...process.execArgv, fileURLToPath(new URL(script, ROOT))];
}

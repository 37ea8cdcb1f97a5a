import { existsSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";

/** The data folder of a Weir that `weir start` runs from a folder. It may not exist. */
export function localDataFolder(startedIn: string): string {
  return resolve(startedIn, process.env["WEIR_DEV_DATA_DIR"] || ".weir");
}

/**
 * Points a command at the Weir that `weir start` is running from the working folder, if there is one, and says so. It does
 * nothing if the environment has a variable for the database, even an empty one, which was meant to name another.
 */
export function adoptLocalWeir(): void {
  if (process.env["WEIR_DATABASE_URL"] !== undefined || process.env["DATABASE_URL"] !== undefined) return;
  // The launcher deletes the file when it stops.
  const file = join(localDataFolder(process.cwd()), "env");
  if (!existsSync(file)) return;
  Object.assign(process.env, readLocalSettings(file));
  process.stderr.write(`Using the local Weir, with the settings in ${file}.\n`);
}

/** Reads the file that dev/launcher/env-file.ts writes. Node's parseEnv would misread a value that has a quote. */
export function readLocalSettings(file: string): Record<string, string> {
  const assignments = readFileSync(file, "utf8").matchAll(/^(WEIR_\w+)=((?:'[^']*'|\\'|[^\s'\\])*)$/gm);
  return Object.fromEntries(
    Array.from(assignments, ([, name, word]) => [name!, word!.replaceAll(/'([^']*)'|\\(')/g, "$1$2")]),
  );
}

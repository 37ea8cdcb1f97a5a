import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";

const root = resolve(import.meta.dirname, "../..");

/**
 * Compiles the SDK, and writes its tarball into the folder `destination`. With `compiledTo`, it also copies the compiled
 * files into that folder. It leaves sdk/dist alone, so several builds can run at once.
 */
export function packSdk(destination: string, compiledTo?: string): void {
  const folder = mkdtempSync(join(tmpdir(), "weir-sdk-"));
  const PATH = `${join(root, "node_modules/.bin")}${delimiter}${process.env["PATH"]}`;
  const run = (command: string, ...args: string[]): void =>
    void execFileSync(command, args, { cwd: folder, env: { ...process.env, PATH }, stdio: "pipe" });
  try {
    for (const name of ["package.json", "README.md", "LICENSE"])
      cpSync(join(root, "sdk", name), join(folder, name));
    run(process.execPath, join(root, "dev/package/build-sdk.ts"), "dist");
    mkdirSync(destination, { recursive: true });
    // If this runs within `npm pack --dry-run`, npm would inherit that option from the environment.
    run("npm", "pack", "--ignore-scripts", "--dry-run=false", "--pack-destination", destination);
    if (compiledTo !== undefined) cpSync(join(folder, "dist"), compiledTo, { recursive: true });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

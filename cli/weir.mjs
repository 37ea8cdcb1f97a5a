#!/usr/bin/env node
// The `weir` command, in a clone and in the installed package.
import { existsSync } from "node:fs";
import module from "node:module";

// The package has this file at the same path, outside dist/.
import "../lib/runtime/versions/require-node.mjs";

// With a top-level `await`, an old Node.js would report a syntax error before the check of its version.
void run();

async function run() {
  const entry = ["./main.ts", "../dist/cli/main.js"]
    .map((path) => new URL(path, import.meta.url))
    .find(existsSync);
  if (entry === undefined)
    fail(
      "This copy of Weir has no code, because npm scripts were disabled. Pack or install it without --ignore-scripts.",
    );
  if (!isInstalled("commander")) fail("Weir's dependencies are not installed. In a clone, run: npm ci");
  // The compile cache halves start-up time.
  module.enableCompileCache();
  const { main } = await import(entry.href);
  process.exitCode = await main(process.argv.slice(2));
}

function isInstalled(specifier) {
  try {
    module.createRequire(import.meta.url).resolve(specifier);
    return true;
  } catch {
    return false;
  }
}

function fail(line) {
  process.stderr.write(`${line}\n`);
  process.exit(2);
}

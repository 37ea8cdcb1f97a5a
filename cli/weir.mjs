#!/usr/bin/env node
// The `weir` command, in a clone and in the installed package. This file must run on Node.js 20, where it switches to
// another Node.js.
import { existsSync } from "node:fs";
import module from "node:module";
import { fileURLToPath } from "node:url";

// oxlint-disable-next-line no-restricted-imports -- `npm start` must choose by the same rule.
import { chooseNode } from "../lib/runtime/versions/choose-node.mjs";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"];

let chosen;
try {
  chosen = chooseNode();
} catch (error) {
  fail(error.message);
}
await (chosen === process.execPath ? runHere() : runOn(chosen));

async function runHere() {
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

async function runOn(node) {
  const args = [...process.execArgv, fileURLToPath(import.meta.url), ...process.argv.slice(2)];
  // Node.js has execve from 22.15. Without it, this process stays and forwards signals.
  process.execve?.(node, [node, ...args], process.env);
  const [{ spawn }, { constants }] = await Promise.all([import("node:child_process"), import("node:os")]);
  // The child stays in this process group, so that it can read from the terminal. It ignores a duplicated Ctrl-C.
  const child = spawn(node, args, { stdio: "inherit" });
  for (const signal of SIGNALS) process.on(signal, () => child.kill(signal));
  child.once("error", (error) => fail(`${node} cannot run (${error.code}).`));
  child.once("exit", (code, signal) => process.exit(code ?? 128 + constants.signals[signal]));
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

#!/usr/bin/env node
// The `weir` command, in a clone and in the installed package. This file must run on Node.js 20, where it switches to
// the pinned Node.js.
import { existsSync } from "node:fs";
import module from "node:module";
import { fileURLToPath } from "node:url";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"];

const [major, minor] = process.versions.node.split(".").map(Number);
if (major > 24 || (major === 24 && minor >= 2)) await runHere();
else await runOn(pinnedNode());

async function runHere() {
  const entry = ["./main.ts", "../dist/cli/main.js"]
    .map((path) => new URL(path, import.meta.url))
    .find(existsSync);
  if (entry === undefined)
    fail(
      "This copy of Weir has no code, because npm scripts were disabled. Pack or install it without --ignore-scripts.",
    );
  if (find("commander") === undefined) fail("Weir's dependencies are not installed. In a clone, run: npm ci");
  // The compile cache halves start-up time.
  module.enableCompileCache();
  const { main } = await import(entry.href);
  process.exitCode = await main(process.argv.slice(2));
}

async function runOn(node) {
  const args = [fileURLToPath(import.meta.url), ...process.argv.slice(2)];
  // Node.js has execve from 22.15. Without it, this process stays and forwards signals.
  process.execve?.(node, [node, ...args], process.env);
  const [{ spawn }, { constants }] = await Promise.all([import("node:child_process"), import("node:os")]);
  // The child stays in this process group, so that it can read from the terminal. It ignores a duplicated Ctrl-C.
  const child = spawn(node, args, { stdio: "inherit" });
  for (const signal of SIGNALS) process.on(signal, () => child.kill(signal));
  child.once("error", (error) => fail(`${node} cannot run (${error.code}). Install Node.js 24.2 or newer.`));
  child.once("exit", (code, signal) => process.exit(code ?? 128 + constants.signals[signal]));
}

function pinnedNode() {
  const platform = `${process.platform}-${process.arch}`;
  return (
    find(`node-${platform}/bin/node`) ??
    find(`node-bin-${platform}/bin/node`) ??
    fail(
      `weir needs Node.js 24.2 or newer, but this is ${process.version} and the pinned Node.js is not installed. ` +
        "Upgrade Node.js, or install Weir with its optional dependencies (in a clone: npm ci).",
    )
  );
}

function find(specifier) {
  try {
    return module.createRequire(import.meta.url).resolve(specifier);
  } catch {
    return undefined;
  }
}

function fail(line) {
  process.stderr.write(`${line}\n`);
  process.exit(2);
}

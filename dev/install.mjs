// Imports no package, because a fresh clone has none.
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  utimes,
  writeFileSync,
} from "node:fs";
import { constants } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** The repository root. */
export const root = dirname(dirname(fileURLToPath(import.meta.url)));

const RELAYED = ["SIGINT", "SIGTERM", "SIGHUP"];
/** One Ctrl-C arrives from both the terminal and npm. */
const SAME_SIGNAL_MS = 500;
/** How often the lock's owner touches it. */
const TOUCH_MS = 1_000;
/** How often a long installation says that it is still going. */
const NOTICE_MS = 60_000;
/** Generous, because a suspended npm may resume. */
const ABANDONED_LOCK_MS = 60_000;

/** Prints one line and exits with 1. */
export function fail(line) {
  process.stderr.write(`${line}\n`);
  process.exit(1);
}

/** Installs the locked dependencies if they are missing or stale. */
export async function prepare() {
  if (!isInstalled()) await withInstallLock(install);
}

/** The last signal that was forwarded. */
let relayed;

/**
 * Runs a command in its own process group, so that it receives each signal exactly once, from this process.
 *
 * @param {string} command
 * @param {readonly string[]} args
 * @returns {Promise<number>} its exit code, or 128 plus the number of the signal that ended it
 */
export async function run(command, args) {
  const PATH = `${join(root, "node_modules", ".bin")}${delimiter}${process.env.PATH}`;
  const env = { ...process.env, PATH };
  const child = spawn(command, args, { cwd: root, stdio: "inherit", detached: true, env });
  let last = { signal: "", at: 0 };
  const relay = (signal) => {
    const now = Date.now();
    if (signal !== last.signal || now - last.at > SAME_SIGNAL_MS) child.kill(signal);
    last = { signal, at: now };
    relayed = signal;
  };
  for (const signal of RELAYED) process.on(signal, relay);
  try {
    return await new Promise((resolve, reject) => {
      child.once("error", reject);
      child.once("exit", (code, signal) => resolve(code ?? 128 + constants.signals[signal]));
    });
  } finally {
    for (const signal of RELAYED) process.off(signal, relay);
  }
}

/** Holds the hash of the installed package-lock.json. It is in node_modules, so deleting that folder removes it. */
const marker = join(root, "node_modules", ".weir-installed");

function lockHash() {
  return createHash("sha256")
    .update(readFileSync(join(root, "package-lock.json")))
    .digest("hex");
}

function isInstalled() {
  try {
    return readFileSync(marker, "utf8") === lockHash();
  } catch {
    return false;
  }
}

/** Whether somebody has run `npm ci` by hand, according to npm's own record of what it has installed. */
function isInstalledByHand() {
  const record = join(root, "node_modules", ".package-lock.json");
  const lockfile = join(root, "package-lock.json");
  if (existsSync(marker) || !existsSync(record)) return false;
  if (statSync(record).mtimeMs < statSync(lockfile).mtimeMs) return false;
  const installed = packagesIn(record);
  return Object.entries(packagesIn(lockfile)).every(([path, { version, optional }]) =>
    path in installed ? installed[path].version === version : path === "" || optional,
  );
}

function packagesIn(lockfile) {
  return JSON.parse(readFileSync(lockfile, "utf8")).packages;
}

async function install() {
  if (isInstalled()) return;
  if (process.platform === "linux" && !process.report.getReport().header.glibcVersionRuntime)
    fail("The bundled PostgreSQL needs a Linux with glibc, but this system uses musl (as Alpine does).");
  const needsNpmCi = !isInstalledByHand();
  if (needsNpmCi) process.stderr.write("installing the locked dependencies (npm ci)\n");
  const started = Date.now();
  // npm itself prints nothing until it has finished.
  const notice = setInterval(() => {
    process.stderr.write(`still waiting for npm (${Math.round((Date.now() - started) / 1000)} s)\n`);
  }, NOTICE_MS);
  const hash = lockHash();
  const code = needsNpmCi ? await runNpmCi() : 0;
  if (code !== 0) fail(`The dependencies could not be installed: npm ci exited with code ${code}.`);
  clearInterval(notice);
  const missing = missingPackages();
  const { optionalDependencies = {} } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const needed = missing.filter((path) => path.replace("node_modules/", "") in optionalDependencies);
  if (needed.length > 0) fail(`npm could not install ${needed.join(", ")}: run this again.`);
  if (missing.length > 0) {
    process.stderr.write(
      `npm could not install ${missing.join(", ")}, which checks and tests may need: ` +
        "delete node_modules and run this again, with a newer npm.\n",
    );
  }
  mkdirSync(dirname(marker), { recursive: true });
  writeFileSync(marker, hash);
  if (needsNpmCi)
    process.stderr.write(`dependencies installed in ${((Date.now() - started) / 1000).toFixed(1)} s\n`);
}

/** Returns npm's exit code. */
async function runNpmCi() {
  // Weir needs no install script.
  const args = ["ci", "--include=dev", "--include=optional", "--ignore-scripts"];
  const script = process.env.npm_execpath;
  const code = await (script === undefined ? run("npm", args) : run(process.execPath, [script, ...args]));
  if (relayed !== undefined) {
    process.stderr.write("interrupted\n");
    process.exit(128 + constants.signals[relayed]);
  }
  return code;
}

/** The paths of the locked optional packages for this platform that npm failed to install. It skips them silently. */
function missingPackages() {
  const fits = (wanted, here) => wanted === undefined || [wanted].flat().includes(here);
  return Object.entries(packagesIn(join(root, "package-lock.json")))
    .filter(([, { optional, os }]) => optional && os !== undefined && fits(os, process.platform))
    .filter(([, { cpu, libc }]) => fits(cpu, process.arch) && fits(libc, "glibc"))
    .map(([path]) => path)
    .filter((path) => !existsSync(join(root, path)));
}

/** Two concurrent installations would delete each other's node_modules. */
async function withInstallLock(work) {
  const lock = join(root, ".weir", "install.lock");
  let hasPrinted = false;
  while (!takeLock(lock)) {
    if (isAbandoned(lock)) {
      rmSync(lock, { force: true });
      continue;
    }
    if (!hasPrinted) process.stderr.write(`waiting for another installation, which holds ${lock}\n`);
    hasPrinted = true;
    await sleep(200);
  }
  const release = () => rmSync(lock, { force: true });
  process.once("exit", release);
  // The lock's age shows whether it is held. A process id would not, because containers that share the clone may have
  // the same ids.
  const timer = setInterval(() => utimes(lock, new Date(), new Date(), () => {}), TOUCH_MS);
  await work();
  clearInterval(timer);
  process.off("exit", release);
  release();
}

/** Returns false if the lock is held. */
function takeLock(lock) {
  try {
    mkdirSync(dirname(lock), { recursive: true });
    closeSync(openSync(lock, "wx"));
    return true;
  } catch (error) {
    if (error.code === "EEXIST") return false;
    return fail(`Cannot install: ${dirname(lock)} cannot be written (${error.code}).`);
  }
}

function isAbandoned(lock) {
  try {
    return Date.now() - statSync(lock).mtimeMs > ABANDONED_LOCK_MS;
  } catch {
    // The lock was just released.
    return false;
  }
}

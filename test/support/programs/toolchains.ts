import { spawn } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { INSTALL_MS } from "../install-limit.ts";

/** This machine cannot run a peer. The message says why. */
export class CannotRun extends Error {
  override readonly name = "CannotRun";
}

/** A peer, or the reason why this machine cannot run it. */
export type Offer<T> = { readonly peer: T } | { readonly missing: string };

/**
 * Prepares a peer. If the machine cannot run it, prints a notice so that its tests can be skipped. With
 * WEIR_TEST_INTEROP=required, throws instead.
 */
export async function offer<T>(name: string, prepare: () => Promise<T>): Promise<Offer<T>> {
  try {
    return { peer: await prepare() };
  } catch (error) {
    if (!(error instanceof CannotRun) || process.env["WEIR_TEST_INTEROP"] === "required") throw error;
    const missing = error.message;
    const note = "Set WEIR_TEST_INTEROP=required to make this a failure.";
    process.stderr.write(`\nSKIPPED: the tests with ${name}. ${missing}\n${note}\n\n`);
    return { missing };
  }
}

/** A Python program that fails if Python is too old. */
export const CHECK_PYTHON = "import sys; sys.exit(sys.version_info < (3, 15))";

/** Installs a requirements file for this run from pip's configured index, and returns the environment that finds it. */
export async function installPython(requirements: string): Promise<Readonly<Record<string, string>>> {
  const packages = mkdtempSync(join(tmpdir(), "weir-python-"));
  await need("python3", ["-c", CHECK_PYTHON], "Python 3.15 or newer");
  const install = [
    "-m",
    "pip",
    "install",
    "--quiet",
    "--no-input",
    "--disable-pip-version-check",
    "--no-compile",
  ];
  const limits = ["--retries", "1", "--timeout", "20"];
  const what = ["--target", packages, "--requirement", requirements];
  await need("python3", [...install, ...limits, ...what], `the packages in ${requirements}`);
  // Each module is compiled only once, even on a machine that turns bytecode files off.
  return { PYTHONPATH: packages, PYTHONDONTWRITEBYTECODE: "" };
}

interface Options {
  readonly timeout?: number;
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
}

interface RunResult {
  /** Undefined if the program was not found or timed out. */
  readonly code: number | undefined;
  readonly stdout: string;
  /** The combined stdout and stderr. If there is no exit code, also the reason. */
  readonly output: string;
}

/** Runs a program to its end. Never rejects. */
export function run(
  command: string,
  args: readonly string[],
  { cwd, env, input = "", timeout = INSTALL_MS }: Options,
): Promise<RunResult> {
  const { promise, resolve } = Promise.withResolvers<RunResult>();
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, ...env },
    timeout,
    killSignal: "SIGKILL",
  });
  const [stdout, all]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => {
    stdout.push(chunk);
    all.push(chunk);
  });
  child.stderr.on("data", (chunk: Buffer) => all.push(chunk));
  child.once("error", ({ message }) => resolve({ code: undefined, stdout: "", output: message }));
  child.once("close", (code, signal) => {
    const output = Buffer.concat(all).toString().trim();
    const ended = code === null ? `was killed by ${signal} (time limit ${timeout} ms). ${output}` : output;
    resolve({ code: code ?? undefined, stdout: Buffer.concat(stdout).toString(), output: ended });
  });
  // A program that exits early does not read all its input, and its exit code reports the failure.
  child.stdin.on("error", () => {});
  child.stdin.end(input);
  return promise;
}

/** Runs a program that installs or checks for `what`, and throws CannotRun if it fails. */
export async function need(
  command: string,
  args: readonly string[],
  what: string,
  options: Options = {},
): Promise<void> {
  const { code, output } = await run(command, args, options);
  if (code !== 0)
    throw new CannotRun(`They need ${what}, which could not be found or installed: ${output.slice(-500)}`);
}

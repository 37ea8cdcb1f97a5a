import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";

import { onTestFinished, vi } from "vitest";

import { type CommandEntry, runProgram } from "../../../cli/command/program.ts";
import { COMMANDS } from "../../../cli/main.ts";

const ROOT = join(import.meta.dirname, "../../..");

/** Printed whenever the server is slow, so it depends on the load of the machine. */
const OUTAGE_NOTICE = /^\S+ has acknowledged nothing for .*\n/gm;

/** A finished run of the `weir` command. */
export interface Run {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A running `weir` command. */
export interface Running {
  /** Its `stderr` omits the notice that the server has acknowledged nothing for a while. */
  readonly ended: Promise<Run>;
  kill(signal: NodeJS.Signals): void;
  /** Its standard output so far. */
  readonly written: string;
  /** Stops reading its standard output until it exits, like a pager. */
  stall(): void;
  /** How many bytes are buffered since `stall`. */
  readonly unread: number;
  /** Closes its standard output, as `head` does once it has enough lines. */
  closeOutput(): void;
  /** Types these keys on its terminal. */
  press(keys: string): void;
  /** Types these keys on its terminal and closes the input. Later calls do nothing. */
  type(keys: string): void;
}

/** Runs the command in this process, which is much faster than starting one. Colours are stripped from its output. */
export async function runInProcess(
  args: readonly string[],
  commands: readonly CommandEntry[] = COMMANDS,
): Promise<Run> {
  const written = { stdout: "", stderr: "" };
  const spies = (["stdout", "stderr"] as const).map((stream) =>
    vi.spyOn(process[stream], "write").mockImplementation((text: unknown, done?: unknown) => {
      written[stream] += stripVTControlCharacters(String(text));
      if (typeof done === "function") done();
      return true;
    }),
  );
  try {
    const code = await runProgram(commands, args);
    return { code, ...written };
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

let previousRun: Promise<unknown> = Promise.resolve();

/**
 * Like {@link runInProcess}, with these environment variables set. Its `stderr` omits {@link OUTAGE_NOTICE}. Calls take
 * turns, because they share the environment and the outputs, so one must not wait for the result of another.
 */
export function runWithEnv(env: Readonly<Record<string, string>>, args: readonly string[]): Promise<Run> {
  const running = previousRun.then(async () => {
    const before = Object.keys(env).map((name) => [name, process.env[name]] as const);
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    try {
      const run = await runInProcess(args);
      return { ...run, stderr: run.stderr.replaceAll(OUTAGE_NOTICE, "") };
    } finally {
      for (const [name, value] of before) vi.stubEnv(name, value);
    }
  });
  previousRun = running.catch(() => {});
  return running;
}

/** Makes a new folder the working directory of this process until the test ends, and returns its path. */
export function enterNewFolder(): string {
  const [before, folder] = [process.cwd(), mkdtempSync(join(tmpdir(), "weir-cli-"))];
  process.chdir(folder);
  onTestFinished(() => {
    process.chdir(before);
    rmSync(folder, { recursive: true });
  });
  return folder;
}

/**
 * Starts the command with its own working directory and environment. It is killed when the test ends.
 *
 * - `input` is written to standard input, which is then closed unless `staysOpen` is set.
 * - `shell` is a line of sh in which "$@" is the command, such as `exec "$@" > FILE`.
 * - `isOnTerminal` runs it on a pseudo-terminal that receives both outputs, and keeps the input open.
 * - `isFromSources` runs the sources instead of the bundle, for a test of how modules are loaded.
 */
export function startCommand(
  args: readonly string[],
  options: {
    readonly cwd: string;
    readonly env: Readonly<Record<string, string>>;
    readonly input?: string;
    readonly staysOpen?: boolean;
    readonly isOnTerminal?: boolean;
    readonly shell?: string;
    readonly isFromSources?: boolean;
  },
): Running {
  const { isOnTerminal = false, staysOpen = isOnTerminal, shell } = options;
  const bundle = options.isFromSources ? undefined : process.env["WEIR_TEST_BUNDLE"];
  const command = [process.execPath, join(bundle ?? join(ROOT, "cli"), "weir.mjs"), ...args];
  const line = shell === undefined ? command : ["sh", "-c", shell, "sh", ...command];
  const [program, ...rest] = isOnTerminal ? onTerminal(line) : line;
  const child = spawn(program!, rest, {
    cwd: options.cwd,
    env: { PATH: process.env["PATH"], NODE_COMPILE_CACHE: bundle && join(bundle, "cache"), ...options.env },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const [stdout, stderr]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => stdout.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => stderr.push(chunk));
  child.stdin.write(options.input ?? "");
  if (!staysOpen) child.stdin.end();
  const ended = new Promise<Run>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", (code) =>
      resolve({
        code,
        stdout: Buffer.concat(stdout).toString(),
        stderr: Buffer.concat(stderr).toString().replaceAll(OUTAGE_NOTICE, ""),
      }),
    );
  });
  return {
    ended,
    kill: (signal) => void child.kill(signal),
    get written() {
      return Buffer.concat(stdout).toString();
    },
    stall() {
      child.stdout.pause();
      child.once("exit", () => child.stdout.resume());
    },
    get unread() {
      return child.stdout.readableLength;
    },
    closeOutput: () => void child.stdout.destroy(),
    press: (keys) => void child.stdin.write(keys),
    type: (keys) => void (child.stdin.writableEnded || child.stdin.end(keys)),
  };
}

/**
 * Wraps a command in `script`, which provides a pseudo-terminal on macOS and Debian. Node.js passes a socket as input,
 * which the macOS version rejects, so `cat` turns it into a pipe.
 */
function onTerminal(command: readonly string[]): readonly string[] {
  const quoted = command.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
  const script =
    process.platform === "darwin"
      ? ["script", "-q", "/dev/null", ...command]
      : ["script", "--quiet", "--return", "--command", `exec ${quoted}`, "/dev/null"];
  return ["sh", "-c", 'cat | "$@"', "sh", ...script];
}

import { execFile, execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseEnv, promisify } from "node:util";
import { expect, onTestFinished, vi } from "vitest";

import { isAlive, type ProcessIdentity } from "../../dev/process/identity.ts";
import { stopLeftovers } from "../../dev/process/journal.ts";
import { startCommand } from "../support/cli/command.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { environment, type Launcher, startLauncher } from "../support/programs/launcher.ts";
import { ROOT } from "../support/programs/package.ts";

/** The time limit of a test that starts a launcher. */
export const START_MS = 120_000;

/** Runs a command with this shell in the repository root, as if pasted into another terminal. */
export async function paste(line: string, shell: string): Promise<string> {
  const { stdout } = await promisify(execFile)(shell, ["-c", line], { cwd: ROOT, env: environment() });
  return stdout;
}

/** The panel's line that begins with this command. */
export function lineOf(output: string, command: string): string {
  const line = output.split("\n").find((each) => each.startsWith(command));
  if (line === undefined) throw new Error(`no line begins with ${command}:\n${output}`);
  return line;
}

export function partOf(processes: ReadonlyMap<string, ProcessIdentity>, name: string): ProcessIdentity {
  const identity = processes.get(name);
  if (identity === undefined) throw new Error(`the launcher started no ${name}`);
  return identity;
}

export async function expectEventually(line: string, text: string): Promise<void> {
  await vi.waitFor(async () => expect(await paste(line, "sh")).toContain(text), {
    timeout: 40_000,
    interval: 100,
  });
}

export function expectNothingLeft(dataFolder: string, processes: Iterable<ProcessIdentity>): void {
  for (const identity of processes) expect(isAlive(identity)).toBe(false);
  expect(existsSync(join(dataFolder, "lock"))).toBe(false);
  expect(existsSync(join(dataFolder, "run.json"))).toBe(false);
}

export function readEnvFile(file: string): Readonly<Record<string, string>> {
  const lines = execFileSync("sh", ["-c", `set -a; . ${file}; env`], { env: {}, encoding: "utf8" }).split(
    "\n",
  );
  return Object.fromEntries(lines.map((line) => [line.split("=")[0], line.slice(line.indexOf("=") + 1)]));
}

/** Cleans up after a failed test. */
export async function killAll(launcher: Launcher, dataFolder: string): Promise<void> {
  launcher.kill("SIGKILL");
  await launcher.ended;
  await stopLeftovers(join(dataFolder, "run.json"));
}

/** A running launcher. */
export interface LocalWeir {
  readonly output: string;
  /** Its output so far, including what came after the start. */
  readonly printed: () => string;
  /** Runs a `weir` command against it, and returns both outputs. */
  readonly weir: (...words: readonly string[]) => Promise<string>;
  /** Returns the exit code. */
  readonly stop: () => Promise<unknown>;
}

/** Starts a launcher on a free port, and stops it when the test ends. */
export async function startLocalWeir(
  data: string,
  settings: Readonly<Record<string, string>>,
  ...args: readonly string[]
): Promise<LocalWeir> {
  const launcher = startLauncher(data, { ...RELAXED_LIMITS, WEIR_PORT: "0", ...settings }, args);
  const stop = async (): Promise<unknown> => (launcher.kill("SIGTERM"), (await launcher.ended).code);
  onTestFinished(async () => void (await stop()));
  const output = await launcher.running;
  const { WEIR_URL } = parseEnv(readFileSync(join(data, "env"), "utf8"));
  const env = { WEIR_URL: WEIR_URL!, WEIR_TOKEN: /#token=(\S+)/.exec(output)![1]! };
  const weir = async (...words: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await startCommand(words, { cwd: dirname(data), env }).ended;
    return stdout + stderr;
  };
  return { output, printed: launcher.printed, weir, stop };
}

import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Readable } from "node:stream";

import { type ProcessIdentity } from "../../../dev/process/identity.ts";

const root = join(import.meta.dirname, "../../..");

/** A launcher's exit code and output. */
export interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A launcher, started the way `npm start` does. */
export interface Launcher {
  readonly pid: number;
  /** Resolves with the output once the panel is printed. Rejects if the launcher exits first. */
  readonly running: Promise<string>;
  readonly ended: Promise<Ended>;
  /** Its standard output so far. */
  readonly printed: () => string;
  readonly kill: (signal: NodeJS.Signals) => void;
  /** Closes its standard output, as `head` would. */
  readonly closeOutput: () => void;
}

/** Starts a launcher with this data folder. It does not inherit the test run's WEIR_ variables. */
export function startLauncher(
  dataFolder: string,
  settings: Readonly<Record<string, string>>,
  args: readonly string[] = [],
  clone: string = root,
): Launcher {
  const child = spawn(process.execPath, [join(clone, "dev", "start.ts"), ...args], {
    env: { ...environment(), WEIR_DEV_DATA_DIR: dataFolder, ...settings },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const { stdout, stderr } = child;
  const [printed, complained] = [collect(stdout), collect(stderr)];
  const ended = new Promise<Ended>((resolve, reject) => {
    child.once("error", reject);
    // "close" fires only after all output has been read.
    child.once("close", (code) => resolve({ code, stdout: printed(), stderr: complained() }));
  });
  const running = new Promise<string>((resolve, reject) => {
    stdout.on("data", () => {
      if (printed().includes("Ctrl-C stops everything.")) resolve(printed());
    });
    ended.then(
      (end) => reject(new Error(`The launcher ended (${end.code}):\n${end.stdout}${end.stderr}`)),
      reject,
    );
  });
  // Tests that expect an early exit do not await `running`.
  running.catch(() => {});
  return {
    pid: child.pid ?? 0,
    running,
    ended,
    printed,
    kill: (signal) => child.kill(signal),
    closeOutput: () => void stdout.destroy(),
  };
}

/** This run's environment without Weir's settings, and with the clone's tools first on PATH. */
export function environment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^(WEIR_|npm_)/.test(name));
  return {
    ...Object.fromEntries(kept),
    PATH: `${join(root, "node_modules", ".bin")}:${process.env["PATH"]}`,
  };
}

/** The processes in a launcher's journal, by name. */
export function startedProcesses(dataFolder: string): ReadonlyMap<string, ProcessIdentity> {
  const { processes } = JSON.parse(readFileSync(join(dataFolder, "run.json"), "utf8")) as {
    readonly processes: readonly (ProcessIdentity & { readonly name: string })[];
  };
  return new Map(processes.map(({ name, pid, started }) => [name, { pid, started }]));
}

function collect(stream: Readable): () => string {
  let text = "";
  stream.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
  return () => text;
}

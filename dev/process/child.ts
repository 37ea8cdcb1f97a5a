import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, fstatSync, mkdirSync, openSync, renameSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { IS_CLONE } from "#runtime/installation.ts";
import { type Journal } from "./journal.ts";
import { trackChild } from "./reaper.ts";
import { tailOf } from "./log-tail.ts";
import { limitWait, type WaitLimits } from "./wait-limit.ts";

const MAX_LOG_BYTES = 20_000_000;
const POLL_MS = 50;
/**
 * Node.js's compile cache, which roughly halves the CPU time to start a server or worker. Other programs ignore the
 * variable.
 */
const NODE_COMPILE_CACHE = IS_CLONE
  ? join(import.meta.dirname, "../..", "node_modules", ".cache", "node")
  : join(tmpdir(), "node-compile-cache");

/** How a process ended: an exit code, or the signal that ended it. */
export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A child process that writes to a log file. */
export interface Child {
  readonly name: string;
  readonly pid: number;
  readonly logFile: string;
  /** The byte offset at which this process's output begins. The file also holds earlier runs. */
  readonly logStart: number;
  /** Explains why stopping is slow. */
  readonly stopRemark?: string;
  /** Resolves when the process has exited. Never rejects. */
  readonly exited: Promise<Exit>;
  /** Undefined while the process is running. */
  readonly exit: () => Exit | undefined;
  /** Stops the process gracefully, kills it after `graceMs`, and resolves when it has exited. Idempotent. */
  stop(): Promise<void>;
  /** Sends SIGKILL. */
  kill(): void;
}

/** Options for starting a {@link Child}. */
export interface ChildOptions {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  /** Standard output and error are appended here. Created if missing, and rotated above 20 MB, keeping one old file. */
  readonly logFile: string;
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly user?: { readonly uid: number; readonly gid: number } | undefined;
  /** The signal for a graceful stop. Default SIGTERM. */
  readonly stopSignal?: "SIGTERM" | "SIGINT";
  /** Milliseconds from `stop` until the process is killed. Default 30,000. */
  readonly graceMs?: number;
  /** Records the process as soon as it exists. See `trackChild`. */
  readonly journal?: Journal | undefined;
}

/**
 * Starts a process in its own process group, so that Ctrl-C reaches only the launcher, which controls the shutdown
 * order. If this process exits or is killed without stopping the child, the child ends too: gracefully and in order if
 * there is a journal, otherwise immediately. Rejects if the command cannot be started.
 */
export async function startChild(options: ChildOptions): Promise<Child> {
  const { name, logFile, stopSignal = "SIGTERM", graceMs = 30_000 } = options;
  mkdirSync(dirname(logFile), { recursive: true });
  if ((statSync(logFile, { throwIfNoEntry: false })?.size ?? 0) > MAX_LOG_BYTES)
    renameSync(logFile, `${logFile}.1`);
  const log = openSync(logFile, "a");
  const logStart = fstatSync(log).size;
  const child = spawn(options.command, options.args, {
    stdio: ["ignore", log, log],
    detached: true,
    ...(options.cwd !== undefined && { cwd: options.cwd }),
    env: { NODE_COMPILE_CACHE, ...(options.env ?? process.env) },
    ...options.user,
  });
  closeSync(log);
  const { pid } = child;
  if (pid === undefined) {
    const [error] = (await once(child, "error")) as [Error];
    throw new Error(`${name} could not be started: ${error.message}`, { cause: error });
  }
  const unregister = trackChild({ name, pid, stopSignal }, options.journal);

  const requestStop = (): void => void child.kill(stopSignal);
  let exit: Exit | undefined;
  const exited = new Promise<Exit>((resolve) => {
    child.once("exit", (code, signal) => {
      unregister();
      exit = { code, signal };
      resolve(exit);
    });
  });

  return {
    name,
    pid,
    logFile,
    logStart,
    exited,
    exit: () => exit,
    async stop() {
      if (exit !== undefined) return;
      requestStop();
      const timer = setTimeout(() => child.kill("SIGKILL"), graceMs);
      await exited;
      clearTimeout(timer);
    },
    kill() {
      child.kill("SIGKILL");
    },
  };
}

type WaitOptions = WaitLimits & { readonly signal?: AbortSignal | undefined };

/**
 * Resolves with the child once `isReady` returns true. Stops the child and rejects if it exits first, `signal` is
 * aborted or a limit is reached. Except after an abort, the error includes the end of the child's log.
 */
export async function untilReady(
  child: Child,
  isReady: () => Promise<boolean> | boolean,
  options: WaitOptions,
): Promise<Child> {
  await until(child, "was not ready", options, async () => {
    const isChildReady = await isReady();
    options.signal?.throwIfAborted();
    // If the child has exited, another process may have responded.
    if (child.exit() !== undefined) throw new Error(describeExit(child));
    return isChildReady;
  });
  return child;
}

/** Resolves when the child has exited. Stops it and rejects if `signal` is aborted or a limit is reached. */
export async function untilExited(child: Child, options: WaitOptions): Promise<Exit> {
  await until(child, "had not finished", options, () => {
    options.signal?.throwIfAborted();
    return child.exit() !== undefined;
  });
  return child.exited;
}

async function until(
  child: Child,
  failure: string,
  limits: WaitLimits,
  isDone: () => Promise<boolean> | boolean,
): Promise<void> {
  const overdue = limitWait(limits);
  let late: string | undefined;
  try {
    while (!(await isDone())) {
      if (late !== undefined)
        throw new Error(`${child.name} ${failure} ${late}.\n${tailOf(child.logFile, child.logStart)}`);
      await Promise.race([child.exited, sleep(POLL_MS)]);
      // Right after a probe, the child could be busy only because it was asked.
      late = overdue(child.pid);
    }
  } catch (error) {
    await child.stop();
    throw error;
  }
}

/** Describes how a child exited, with the end of its log and the log's path. */
export function describeExit(child: Child): string {
  const exit = child.exit();
  const how =
    exit === undefined
      ? "is still running"
      : exit.signal === null
        ? `exited with code ${exit.code}`
        : `was killed by ${exit.signal}`;
  return `${child.name} (process ${child.pid}) ${how}.\n${tailOf(child.logFile, child.logStart)}`;
}

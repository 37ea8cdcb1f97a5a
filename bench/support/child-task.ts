import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

import { cpuSeconds } from "./process-usage.ts";

// Servers under test and load generators run as separate processes, which exchange options and results over IPC.

/** A child process that serves a port. */
export interface ServerTask extends AsyncDisposable {
  readonly port: number;
  readonly pid: number;
  /** Sends it a message, and returns its reply. */
  ask(): Promise<unknown>;
}

/** Starts a server that reports its port. `entry` is relative to bench/. Disposing of the result stops it. */
export async function startServer(entry: string, args: readonly string[] = []): Promise<ServerTask> {
  const child = start(entry, args);
  const { port } = (await replyFrom(child, entry)) as { readonly port: number };
  return {
    port,
    pid: child.pid ?? 0,
    ask() {
      child.send({});
      return replyFrom(child, entry);
    },
    async [Symbol.asyncDispose]() {
      child.kill();
      await once(child, "exit");
    },
  };
}

/** A client process's result, and the CPU time that other processes used meanwhile. */
export interface TaskResult<T> {
  readonly result: T;
  /** CPU seconds of the watched processes. Undefined on systems without /proc. */
  readonly watchedCpu: number | undefined;
}

/**
 * Runs a client process to completion. It must reply twice: when it starts measuring, and with its result.
 *
 * @param entry the client's file, relative to bench/.
 * @param watch the processes whose CPU time is measured between the two replies.
 */
export async function runClient<T>(
  entry: string,
  taskOptions: unknown,
  watch: readonly number[] = [],
): Promise<TaskResult<T>> {
  const child = start(entry);
  child.send(taskOptions as object);
  await replyFrom(child, entry);
  const before = cpuSeconds(watch);
  const result = (await replyFrom(child, entry)) as T;
  const after = cpuSeconds(watch);
  child.disconnect();
  await once(child, "exit");
  return {
    result,
    watchedCpu: before === undefined || after === undefined ? undefined : after - before,
  };
}

/** A client process that works until it is told to stop. Disposing of it ends the process. */
export interface ClientTask extends AsyncDisposable {
  /** Sends it a message, and returns its reply. */
  ask(message?: object): Promise<unknown>;
}

/** Starts a client process, and waits for its first reply. `entry` is relative to bench/. */
export async function startClient(entry: string, taskOptions: object): Promise<ClientTask> {
  const child = start(entry);
  const exited = once(child, "exit");
  child.send(taskOptions);
  await replyFrom(child, entry);
  return {
    ask(message = {}) {
      child.send(message);
      return replyFrom(child, entry);
    },
    async [Symbol.asyncDispose]() {
      child.kill();
      await exited;
    },
  };
}

function start(entry: string, args: readonly string[] = []): ChildProcess {
  return fork(join(import.meta.dirname, "..", entry), args, {
    execArgv: ["--disable-warning=TimeoutNegativeWarning"],
  });
}

async function replyFrom(child: ChildProcess, entry: string): Promise<unknown> {
  const replied = new AbortController();
  const exited = once(child, "exit", { signal: replied.signal }).then(([code]) => {
    throw new Error(`bench/${entry} ended with exit code ${String(code)}`);
  });
  const [reply] = (await Promise.race([once(child, "message"), exited])) as [unknown];
  replied.abort();
  return reply;
}

/** Receives this client process's options from its parent. */
export async function taskOptions<T>(): Promise<T> {
  const [given] = (await once(process, "message")) as [T];
  return given;
}

/** Sends a message to the parent process. */
export function reply(value: object): void {
  process.send?.(value);
}

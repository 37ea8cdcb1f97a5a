import { describeExit, type Child } from "../process/child.ts";
import { type Progress } from "./progress.ts";

/** Supervises the launcher's child processes. */
export interface Supervisor {
  /** Aborted when everything must stop. The reason is a `Stopped` if shutdown was requested, otherwise the error. */
  readonly signal: AbortSignal;
  /** Requests a graceful shutdown. */
  readonly end: () => void;
  /** Starts processes concurrently and supervises them. If one fails to start, the others are aborted. */
  readonly start: (...starts: readonly ((signal: AbortSignal) => Promise<Child>)[]) => Promise<void>;
  /** Stops the processes in reverse order, printing a line for each. */
  readonly stop: () => Promise<void>;
  /** Kills all processes immediately. */
  readonly kill: () => void;
}

/** Creates a supervisor. If any of its processes exits unexpectedly, everything is shut down. */
export function createSupervisor(progress: Progress): Supervisor {
  const ending = new AbortController();
  const children: Child[] = [];

  const adopt = (child: Child): void => {
    children.push(child);
    void child.exited.then(() => ending.abort(new Error(describeExit(child))));
  };

  return {
    signal: ending.signal,
    end: () => ending.abort(new Stopped()),
    async start(...starts) {
      const failing = new AbortController();
      const signal = AbortSignal.any([ending.signal, failing.signal]);
      const outcomes = await Promise.allSettled(
        starts.map((start) =>
          start(signal).catch((error: unknown) => {
            failing.abort(error);
            throw error;
          }),
        ),
      );
      for (const outcome of outcomes) if (outcome.status === "fulfilled") adopt(outcome.value);
      signal.throwIfAborted();
    },
    async stop() {
      ending.abort(new Stopped());
      for (const child of children.toReversed()) {
        if (child.exit() === undefined)
          await progress.step(
            () => child.stop(),
            () => `${child.name} stopped${child.stopRemark === undefined ? "" : ` (${child.stopRemark})`}`,
          );
      }
    },
    kill() {
      for (const child of children) child.kill();
    },
  };
}

/** The abort reason of a requested shutdown. */
export class Stopped extends Error {
  override readonly name = "Stopped";
}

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
  /** Stops the processes with these names in the same way, and leaves the others running. */
  readonly stopOnly: (names: readonly string[]) => Promise<void>;
  /** From now on, if a process with one of these names exits unexpectedly, only reports it. */
  readonly tolerate: (names: readonly string[], report: (error: Error) => void) => void;
  /** Kills all processes immediately. */
  readonly kill: () => void;
}

/** Creates a supervisor. If any of its processes exits unexpectedly, everything is shut down. */
export function createSupervisor(progress: Progress): Supervisor {
  const ending = new AbortController();
  const children: Child[] = [];
  const stopping = new WeakSet<Child>();
  const reporters = new Map<string, (error: Error) => void>();

  const adopt = (child: Child): void => {
    children.push(child);
    void child.exited.then(() => {
      children.splice(children.indexOf(child), 1);
      if (stopping.has(child)) return;
      const report = reporters.get(child.name) ?? ((error) => ending.abort(error));
      report(new Error(describeExit(child)));
    });
  };

  const stopAll = async (chosen: readonly Child[]): Promise<void> => {
    for (const child of chosen.toReversed()) {
      stopping.add(child);
      if (child.exit() === undefined)
        await progress.step(
          () => child.stop(),
          () => `${child.name} stopped${child.stopRemark === undefined ? "" : ` (${child.stopRemark})`}`,
          `${child.name} to stop`,
        );
    }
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
      await stopAll(children);
    },
    stopOnly: (names) => stopAll(children.filter(({ name }) => names.includes(name))),
    tolerate(names, report) {
      for (const name of names) reporters.set(name, report);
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

import { setTimeout as sleep } from "node:timers/promises";

import { type Journal } from "../process/journal.ts";
import { buildConsole, CONSOLE_SOURCES } from "./console.ts";
import { type Progress } from "./progress.ts";
import { modifiedTimes } from "./sources.ts";
import { type Supervisor } from "./supervisor.ts";

/** The processes that an edit restarts. */
const RESTARTED = ["server", "workers", "demo", "demo-traffic"];
const WEIR_SOURCES = ["server", "workers", "lib", "sdk/gen"];
/** Polling works with every editor and file system, including a folder that is mounted into a container. */
const POLL_MS = 500;

/** What {@link watchSources} works with. */
export interface WatchOptions {
  readonly supervisor: Supervisor;
  readonly progress: Progress;
  readonly journal: Journal;
  /** Starts the server, the workers and any demo, and resolves when they are ready. */
  readonly startWeir: () => Promise<void>;
}

/**
 * `npm start -- --watch`: restarts Weir and rebuilds the console when their sources change, until the supervisor ends. The
 * databases keep running. If an edit breaks something, this prints the error and waits for the next edit.
 */
export async function watchSources({
  supervisor,
  progress,
  journal,
  startWeir,
}: WatchOptions): Promise<void> {
  const { signal } = supervisor;
  const report = (error: unknown): void => {
    if (signal.aborted) return;
    progress.say(error instanceof Error ? error.message : String(error));
    progress.say("waiting for the next edit");
  };
  supervisor.tolerate(RESTARTED, report);

  /** Edits that are made while `react` runs lead to one more call. */
  async function onEdit(
    paths: readonly string[],
    react: (file: string) => Promise<void> | void,
  ): Promise<void> {
    let known = modifiedTimes(paths);
    while (!signal.aborted) {
      try {
        await sleep(POLL_MS, undefined, { signal });
        const current = modifiedTimes(paths);
        const file = [...current.keys(), ...known.keys()].find(
          (each) => current.get(each) !== known.get(each),
        );
        known = current;
        if (file !== undefined) await react(file);
      } catch (error) {
        report(error);
      }
    }
  }

  const watching = [
    onEdit(WEIR_SOURCES, async (file) => {
      progress.say(`${file} changed`);
      await supervisor.stopOnly(RESTARTED);
      signal.throwIfAborted();
      await startWeir();
      progress.say("Weir restarted");
    }),
    onEdit(CONSOLE_SOURCES, () =>
      progress.step(
        () => buildConsole({ journal, signal, reloads: true }),
        () => "console rebuilt",
      ),
    ),
    // An applied migration cannot be edited, so a draft must not be applied when it is saved.
    onEdit(["migrations"], (file) =>
      progress.say(`${file} changed: to apply it, stop Weir and start it again`),
    ),
  ];
  progress.say("watching for edits");
  await Promise.all(watching);
}

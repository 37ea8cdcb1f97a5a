import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";

import { identify, identifyFolder, isAlive } from "./identity.ts";

/** Longer than the reaper waits for each process. */
const REAPER_GRACE_MS = 12_000;

const entrySchema = z.object({
  name: z.string(),
  pid: z.number(),
  started: z.string(),
  stopSignal: z.enum(["SIGTERM", "SIGINT"]),
});
type Entry = z.infer<typeof entrySchema>;

const journalSchema = z.object({
  /** The folder's identity. A journal in a copy of the folder is ignored. */
  folder: z.string(),
  /** The reaper, which stops the processes if their parent is killed. */
  watcher: z.object({ pid: z.number(), started: z.string() }).optional(),
  processes: z.array(entrySchema),
});
type Content = z.infer<typeof journalSchema>;

/** A process and its graceful stop signal. */
export interface StartedProcess {
  readonly name: string;
  readonly pid: number;
  readonly stopSignal: "SIGTERM" | "SIGINT";
}

/** Records started processes, so that the next launcher can clean up if this one is killed. */
export interface Journal {
  /** Call this as soon as the process exists. `reaperPid` is the process that stops it if this one is killed. */
  readonly add: (process: StartedProcess, reaperPid?: number) => void;
  /** Deletes the journal. Call this after all of its processes have exited. */
  readonly remove: () => void;
}

/** Creates a journal in this file. Call {@link stopLeftovers} first. */
export function createJournal(file: string): Journal {
  const folder = identifyFolder(dirname(file));
  const entries: Entry[] = [];
  return {
    add({ name, pid, stopSignal }, reaperPid) {
      const identity = identify(pid);
      if (identity === undefined) return;
      entries.push({ name, stopSignal, ...identity });
      // Write atomically, because this process may be killed at any moment.
      const watcher = reaperPid === undefined ? undefined : identify(reaperPid);
      const content: Content = { folder, processes: entries, ...(watcher && { watcher }) };
      writeFileSync(`${file}.new`, JSON.stringify(content, null, 2));
      renameSync(`${file}.new`, file);
    },
    remove: () => rmSync(file, { force: true }),
  };
}

/**
 * Stops the processes in this journal that are still running, in reverse order. Each gets its stop signal, and SIGKILL
 * after `graceMs` (default 10,000). A process that has only reused a recorded id is left alone.
 *
 * @returns the names of the stopped processes.
 */
export async function stopLeftovers(file: string, graceMs = 10_000): Promise<string[]> {
  const { watcher, processes } = readJournal(file);
  const left = processes.filter(isAlive).toReversed();
  // The reaper is already stopping them, and a second signal would interrupt their graceful shutdown.
  const reaperDeadline = Date.now() + (processes.length + 1) * REAPER_GRACE_MS;
  while (watcher !== undefined && isAlive(watcher) && Date.now() < reaperDeadline) await sleep(20);
  for (const entry of left) {
    if (!isAlive(entry)) continue;
    process.kill(entry.pid, entry.stopSignal);
    const deadline = Date.now() + graceMs;
    while (isAlive(entry)) {
      if (Date.now() > deadline) process.kill(entry.pid, "SIGKILL");
      await sleep(20);
    }
  }
  rmSync(file, { force: true });
  return left.map(({ name }) => name);
}

function readJournal(file: string): Content {
  try {
    const content = journalSchema.parse(JSON.parse(readFileSync(file, "utf8")));
    if (content.folder === identifyFolder(dirname(file))) return content;
  } catch {
    // The journal is missing or truncated.
  }
  return { folder: "", processes: [] };
}

import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { join } from "node:path";

import { HOUR_MS } from "#core/time-units.ts";

import { type Journal } from "./journal.ts";
import { runTool } from "./tool.ts";

/** Java takes the encoding of file names only from the locale. */
export const UTF8_NAMES = { LANG: "C.UTF-8", LC_ALL: "C.UTF-8" } as const;

const PARTIAL = "partial-";
const ABANDONED_MS = HOUR_MS;

/** A program that Maven can fetch. */
export interface Download {
  /** The start of its folder's name. */
  readonly prefix: string;
  readonly title: string;
  readonly megabytes: number;
  readonly pom: string;
  /** Maven's arguments for putting it into a folder. */
  goal(folder: string): readonly string[];
  /** Finishes the folder before it is given its name. */
  finish?(folder: string): void;
}

/** Where a download reports, and what ends it. */
export interface DownloadOptions {
  readonly say: (line: string) => void;
  readonly journal?: Journal | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The cache folder of a download, named after a hash of its pom.xml. It may not exist yet. */
export function downloadFolder(cache: string, { prefix, pom }: Download): string {
  const hash = createHash("sha256").update(readFileSync(pom)).digest("hex").slice(0, 12);
  return join(cache, `${prefix}-${hash}`);
}

/**
 * Returns the folder of a download. Maven fetches it once, and later calls work offline. Concurrent calls are safe: each
 * downloads into its own folder, and the first to finish renames it.
 */
export async function fetchWithMaven(
  cache: string,
  download: Download,
  options: DownloadOptions,
): Promise<string> {
  const folder = downloadFolder(cache, download);
  if (existsSync(folder)) return folder;
  options.say(`downloading ${download.title} with Maven (${download.megabytes} MB, once)`);
  mkdirSync(cache, { recursive: true });
  removeAbandoned(cache);
  const partial = mkdtempSync(join(cache, PARTIAL));
  const removePartial = (): void => rmSync(partial, { recursive: true, force: true });
  process.once("exit", removePartial);
  try {
    await runTool("mvn", ["-q", "-B", "-f", download.pom, ...download.goal(partial)], {
      failure: `Maven could not fetch ${download.title}`,
      env: { ...process.env, ...UTF8_NAMES },
      // Waiting for a slow network looks idle.
      timeoutMs: ABANDONED_MS,
      journal: options.journal,
      signal: options.signal,
    });
    download.finish?.(partial);
    try {
      renameSync(partial, folder);
    } catch (error) {
      if (!existsSync(folder)) throw error;
    }
    return folder;
  } finally {
    removePartial();
    process.off("exit", removePartial);
  }
}

/** Removes what interrupted downloads left behind. */
function removeAbandoned(cache: string): void {
  for (const name of readdirSync(cache).filter((each) => each.startsWith(PARTIAL))) {
    const folder = join(cache, name);
    const changedAt = statSync(folder, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (Date.now() - changedAt > ABANDONED_MS) rmSync(folder, { recursive: true, force: true });
  }
}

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
import { homedir } from "node:os";
import { join, resolve } from "node:path";

import { type Journal } from "../process/journal.ts";
import { runTool } from "../process/tool.ts";

/** Java takes the encoding of file names only from the locale. */
export const UTF8_NAMES = { LANG: "C.UTF-8", LC_ALL: "C.UTF-8" } as const;

const PARTIAL = "partial-";
const ABANDONED_MS = 3_600_000;
const POM = join(import.meta.dirname, "pom.xml");

/** The cache that a user's clones share: `$XDG_CACHE_HOME/weir`, or `~/.cache/weir`. */
export function cacheFolder(): string {
  const base = process.env["XDG_CACHE_HOME"];
  return resolve(base !== undefined && base !== "" ? base : join(homedir(), ".cache"), "weir");
}

/** The cache folder for Kafka's jars, named after a hash of pom.xml. It may not exist yet. */
export function kafkaJarsFolder(cache: string): string {
  const hash = createHash("sha256").update(readFileSync(POM)).digest("hex").slice(0, 12);
  return join(cache, `kafka-${hash}`);
}

/**
 * Returns the folder of Kafka's jars. Maven downloads them once (about 43 MB), and later calls work offline. Concurrent
 * calls are safe: each downloads into its own folder, and the first to finish renames it.
 */
export async function fetchKafkaJars(
  cache: string,
  options: {
    readonly say: (line: string) => void;
    readonly journal?: Journal | undefined;
    readonly signal?: AbortSignal | undefined;
  },
): Promise<string> {
  const folder = kafkaJarsFolder(cache);
  if (existsSync(folder)) return folder;
  options.say("downloading Apache Kafka with Maven (43 MB, once)");
  mkdirSync(cache, { recursive: true });
  removeAbandoned(cache);
  const partial = mkdtempSync(join(cache, PARTIAL));
  const removePartial = (): void => rmSync(partial, { recursive: true, force: true });
  process.once("exit", removePartial);
  try {
    const goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", `-DoutputDirectory=${partial}`];
    await runTool("mvn", ["-q", "-B", "-f", POM, ...goal], {
      failure: "Maven could not fetch Apache Kafka",
      env: { ...process.env, ...UTF8_NAMES },
      journal: options.journal,
      signal: options.signal,
    });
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

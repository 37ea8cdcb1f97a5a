import { mkdirSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { runTool, type ToolOptions } from "../process/tool.ts";
import { root } from "./data-folder.ts";
import { acquireLock } from "./lock.ts";

const SOURCE_FOLDERS = ["console/src", "sdk", "lib/core", "lib/frontend"];
const SOURCE_FILES = [
  "console/index.html",
  "console/portal.html",
  "console/vite.config.ts",
  "package-lock.json",
];
const LOCK_WAIT_MS = 120_000;

/** Builds console/dist unless it is newer than its sources. Several processes may call it at once. */
export async function buildConsole(options: Pick<ToolOptions, "journal" | "signal"> = {}): Promise<void> {
  const cache = join(root, "node_modules/.cache");
  mkdirSync(cache, { recursive: true });
  const deadline = Date.now() + LOCK_WAIT_MS;
  while (isStale()) {
    const lock = acquireLock(join(cache, "console-build.lock"), "");
    if ("release" in lock) {
      try {
        await runTool(process.execPath, ["node_modules/vite/bin/vite.js", "build", "console"], {
          ...options,
          failure: "The console and the portal could not be built",
          cwd: root,
          env: { ...process.env, NODE_ENV: "production" },
        });
        return;
      } finally {
        lock.release();
      }
    }
    if (Date.now() > deadline)
      throw new Error(`Process ${lock.pid} is still building the console. Try again later.`);
    await sleep(200, undefined, options.signal && { signal: options.signal });
  }
}

function isStale(): boolean {
  const modified = (path: string): number =>
    statSync(join(root, path), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const built = modified("console/dist/index.html");
  const sources = SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
      .filter((file) => /\.(tsx?|css|svg)$/.test(file) && !/^(dist|node_modules)\b/.test(file))
      .map((file) => join(folder, file)),
  );
  return [...SOURCE_FILES, ...sources].some((file) => modified(file) >= built);
}

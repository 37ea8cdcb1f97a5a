import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { runTool, type ToolOptions } from "../process/tool.ts";
import { limitWait } from "../process/wait-limit.ts";
import { root } from "./data-folder.ts";
import { acquireLock } from "./lock.ts";
import { modifiedTimes } from "./sources.ts";

/** The files and folders that the console and the portal are built from. */
export const CONSOLE_SOURCES: readonly string[] = [
  "console/src",
  "sdk",
  "lib/core",
  "lib/frontend",
  "console/index.html",
  "console/portal.html",
  "console/vite.config.ts",
  "package-lock.json",
];
const PAGE = "console/dist/index.html";
const LOCK_WAIT_MS = 120_000;

interface BuildOptions extends Pick<ToolOptions, "journal" | "signal"> {
  /** Builds in any case, and makes the pages reload themselves after the next such build. */
  readonly reloads?: boolean;
}

/** Builds console/dist unless it is newer than its sources. Several processes may call it at once. */
export async function buildConsole({ reloads = false, ...options }: BuildOptions = {}): Promise<void> {
  const cache = join(root, "node_modules/.cache");
  mkdirSync(cache, { recursive: true });
  const overdue = limitWait({ timeoutMs: LOCK_WAIT_MS });
  const mode = `--mode=${reloads ? "watch" : "production"}`;
  while (reloads || isStale()) {
    const lock = acquireLock(join(cache, "console-build.lock"), "");
    if ("release" in lock) {
      try {
        await runTool(process.execPath, ["node_modules/vite/bin/vite.js", "build", "console", mode], {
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
    if (overdue(lock.pid) !== undefined)
      throw new Error(`Process ${lock.pid} is still building the console. Try again later.`);
    await sleep(200, undefined, options.signal && { signal: options.signal });
  }
}

function isStale(): boolean {
  const built = modifiedTimes([PAGE]).get(PAGE);
  if (built === undefined || readFileSync(join(root, PAGE), "utf8").includes('name="watch-build"'))
    return true;
  return [...modifiedTimes(CONSOLE_SOURCES).values()].some((modified) => modified >= built);
}

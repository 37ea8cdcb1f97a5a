// Runs before each test file.
import { readFileSync } from "node:fs";
import { flushCompileCache } from "node:module";
import * as fc from "fast-check";
import { afterAll, expect, vi } from "vitest";

import "#runtime/versions/temporal.mjs";
// A module runs once in a process, unlike this file.
import "./equal-bytes.ts";
import { INSTALL_MS } from "./install-limit.ts";
import { SEED } from "./seed.ts";
import { watchFile } from "./watchdog.ts";

/** Longer than the time limit of a hook, so a file that is stuck for this long has failed anyway. */
const STUCK_MS = 180_000;

const file = expect.getState().testPath!;
// Vitest does not tell the time limits of a file's hooks.
watchFile(file, readFileSync(file, "utf8").includes("INSTALL_MS") ? INSTALL_MS : STUCK_MS);

fc.configureGlobal({ seed: SEED });

// The next file may run in the same process.
afterAll(() => void vi.useRealTimers().unstubAllEnvs().restoreAllMocks());
// Node.js otherwise writes the cache on exit, so each process of a first run would strip and compile the same modules.
afterAll(() => flushCompileCache());

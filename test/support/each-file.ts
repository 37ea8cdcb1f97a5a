// Runs before each test file.
import { flushCompileCache } from "node:module";
import fc from "fast-check";
import { afterAll, vi } from "vitest";

// A module runs once in a process, unlike this file.
import "./equal-bytes.ts";
import { SEED } from "./seed.ts";

fc.configureGlobal({ seed: SEED });

// The next file may run in the same process.
afterAll(() => void vi.useRealTimers().unstubAllEnvs());
// Node.js otherwise writes the cache on exit, so each process of a first run would strip and compile the same modules.
afterAll(() => flushCompileCache());

// Runs before each test file.
import fc from "fast-check";
import { afterAll, vi } from "vitest";

// A module runs once in a process, unlike this file.
import "./equal-bytes.ts";
import { SEED } from "./seed.ts";

fc.configureGlobal({ seed: SEED });

// The next file may run in the same process.
afterAll(() => void vi.useRealTimers().unstubAllEnvs());

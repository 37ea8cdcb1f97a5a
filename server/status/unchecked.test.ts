import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { EventLogError, RequestRefusedError } from "#event-log/errors.ts";

import { toReport } from "./finding.ts";
import { createEscalate } from "./unchecked.ts";

const DOWN = new EventLogError("no leader");
const DENIED = new RequestRefusedError("not authorized");

beforeEach(() => void vi.useFakeTimers({ toFake: ["performance"] }));
afterEach(() => void vi.useRealTimers());

/** Runs a check once for each result, and returns whether each run was a problem. */
async function problemsOf(results: readonly (Error | undefined)[], everyMs = 30_000): Promise<boolean[]> {
  const escalate = createEscalate();
  const problems = [];
  for (const unchecked of results) {
    const check = escalate({
      name: "storing",
      run: async () => ({ findings: [], summaries: [], unchecked }),
    });
    const { findings } = toReport(await check.run(new AbortController().signal));
    problems.push(findings.some(({ code }) => code === "CHECK_FAILED"));
    vi.advanceTimersByTime(everyMs);
  }
  return problems;
}

test("a check that cannot be made is a problem after a minute, until it can be made again", async () => {
  expect(await problemsOf([DOWN, DOWN, DOWN, DOWN, undefined])).toEqual([false, false, true, true, false]);
});

test("short outages do not add up to a problem", async () => {
  expect(await problemsOf([DOWN, DOWN, undefined, DOWN, DOWN])).not.toContain(true);
  expect(await problemsOf([DOWN, DOWN, DOWN], 3_600_000)).not.toContain(true);
});

test("a missing permission is never a problem", async () => {
  expect(await problemsOf([DENIED, DENIED, DENIED, DENIED])).not.toContain(true);
});

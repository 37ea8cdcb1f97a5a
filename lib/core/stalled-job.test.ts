import { expect, test } from "vitest";

import { describeStall, type RunningJob } from "./stalled-job.ts";

const JOB: RunningJob = { role: "redrive", updatedAt: 1_000_000n, isLeased: false, hasError: false };

test.each([
  [false, /^No worker with the redrive role [^.]*continue it\.$/],
  [true, /^Its worker is waiting/],
  [undefined, /^No worker with the redrive role .* or a step is waiting/],
])("a job without progress says why, if it is leased: %s", (isLeased, reason) => {
  expect(describeStall({ ...JOB, isLeased }, 60_000)).toMatch(reason);
});

test("recent progress or an error needs no explanation", () => {
  expect(describeStall(JOB, 10_000)).toBe("");
  expect(describeStall({ ...JOB, hasError: true }, 60_000)).toBe("");
});

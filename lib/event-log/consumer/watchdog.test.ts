import { expect, test, vi } from "vitest";

import { EventLogError } from "../errors.ts";
import { type PartitionReader } from "./partition-reader.ts";
import { createWatchdog } from "./watchdog.ts";

const STUCK_MS = 40;

test("time spent blocked by an open transaction does not count as a stall", async () => {
  let checks = 0;
  // The watchdog checks four times per timeout, and this clock advances only with those checks.
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => (checks * STUCK_MS) / 4);
  const reader = {
    partition: { topic: "t", partition: 0 },
    topicId: undefined,
    waiting: { offset: 1n, since: -60_000 },
  } as PartitionReader;
  const blockedChecks = 2;
  const watchdog = createWatchdog({
    stuckMs: STUCK_MS,
    async logRanges() {
      checks += 1;
      return new Map([[0, { end: 3n, stable: checks <= blockedChecks ? 1n : 3n, topicId: undefined }]]);
    },
  });
  const { signal } = new AbortController();
  await expect(watchdog.watch(() => [reader], signal)).rejects.toThrow(EventLogError);
  expect(checks).toBe(blockedChecks + 4);
});

import { afterEach, expect, test, vi } from "vitest";

import { currentBeat, untilNextBeat } from "./heartbeat.ts";

afterEach(() => vi.useRealTimers());

test.each([
  ["on time", 30_000, 3_000],
  ["late", 31_200, 1_800],
  ["a moment early", 29_999, 3_001],
])("a heartbeat that is %s waits for the next multiple of its period", (_when, now, waitMs) => {
  vi.useFakeTimers({ now });
  expect([currentBeat(3_000), untilNextBeat(3_000)]).toEqual([10, waitMs]);
});

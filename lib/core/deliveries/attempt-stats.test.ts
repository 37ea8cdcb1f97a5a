import { expect, it } from "vitest";

import { alignRange, binOf, MAX_RANGE_MS, toBuckets } from "./attempt-stats.ts";

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];

// Each interval is the shortest that gives at most 120 buckets. A day has 288 of 5 minutes, and a week 168 of an hour.
it.each([
  [1, 5 * MINUTE],
  [DAY, 15 * MINUTE],
  [7 * DAY, 3 * HOUR],
  [MAX_RANGE_MS, DAY],
])("a range of %d ms has whole intervals of %d ms", (lengthMs, intervalMs) => {
  const range = alignRange(DAY + 1, DAY + 1 + lengthMs);
  expect(range).toEqual({
    fromMs: DAY,
    toMs: DAY + (Math.floor(lengthMs / intervalMs) + 1) * intervalMs,
    intervalMs,
  });
});

it("buckets have the median and the 95th percentile, and empty intervals have neither", () => {
  const bin = (durationMs: number, succeeded: number, failed: number) => ({
    timeMs: HOUR,
    bin: binOf(durationMs),
    succeeded,
    failed,
    totalMs: durationMs * (succeeded + failed),
  });
  // Of these 100 attempts, by duration, the 31st to 90th took 40 ms, and the 91st to 96th took 900 ms.
  const counts = [bin(15_000, 0, 4), bin(0.2, 30, 0), bin(900, 4, 2), bin(40, 60, 0)];
  expect(toBuckets({ fromMs: 0, toMs: 2 * HOUR, intervalMs: HOUR }, counts)).toEqual([
    { timeMs: 0, succeeded: 0, failed: 0 },
    { timeMs: HOUR, succeeded: 94, failed: 6, typicalMs: 40, slowMs: 900 },
  ]);
});

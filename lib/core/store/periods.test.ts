import * as fc from "fast-check";
import { expect, test } from "vitest";

import { subtractAge } from "./age.ts";
import { periodAt, periodSize, periodsIn, preparedSpan, uncovered } from "./periods.ts";

const DAY_MS = 86_400_000;

test.each([
  [{ months: 0, days: 1 }, "day"],
  [{ months: 1, days: 0 }, "day"],
  [{ months: 0, days: 32 }, "week"],
  [{ months: 3, days: 0 }, "week"],
  [{ months: 0, days: 124 }, "month"],
  [{ months: 4, days: 0 }, "month"],
  [undefined, "month"],
])("a retention of %o has periods of a %s", (retention, size) => {
  expect(periodSize(retention)).toBe(size);
});

test("at most 40 periods cover a short retention without gaps, and none leaves its month", async () => {
  const time = fc.integer({ min: 0, max: Date.parse("2100-01-01") });
  const property = fc.property(fc.integer({ min: 1, max: 123 }), time, (days, now) => {
    const retention = { months: 0, days };
    const prepared = preparedSpan(retention, now);
    const periods = periodsIn(prepared, retention, now);
    expect(prepared.from).toBeLessThanOrEqual(subtractAge(new Date(now), retention).getTime());
    expect(prepared.before).toBeGreaterThan(now + 7 * DAY_MS);
    expect(periods.length).toBeLessThanOrEqual(40);
    const late = periodAt(prepared.from - 1, retention, now);
    expect(periods.map(({ from }) => from)).toEqual(
      [late, ...periods.slice(0, -1)].map(({ before }) => before),
    );
    for (const { from, before } of [late, ...periods])
      expect(new Date(before - 1).getUTCMonth()).toBe(new Date(from).getUTCMonth());
  });
  await fc.assert(property, { seed: 1 });
});

test("a period lacks only what no other covers", () => {
  const spans = (...bounds: [number, number][]) => bounds.map(([from, before]) => ({ from, before }));
  const period = { from: 10, before: 20 };
  expect(uncovered(period, spans([0, 10], [20, 30]))).toEqual([period]);
  expect(uncovered(period, spans([0, 12], [14, 15], [15, 18]))).toEqual(spans([12, 14], [18, 20]));
  expect(uncovered(period, spans([0, 30]))).toEqual([]);
});

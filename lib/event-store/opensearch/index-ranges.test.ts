import * as fc from "fast-check";
import { expect, test } from "vitest";

import { type IndexRange } from "./catalog/indices.ts";

import { ALL_DAYS, indexOfDay, parseIndexName, planIndex } from "./index-ranges.ts";

const TODAY = 20_813;
const WEEK = { prefix: "weir", indexDays: 1, retentionDays: 7 };

test("days within the retention get an index each", () => {
  expect(planIndex(WEEK, [], TODAY, TODAY).name).toBe("weir-events-2026.12.26-2026.12.26");
  expect(planIndex(WEEK, [], TODAY - 7, TODAY).name).toBe("weir-events-2026.12.19-2026.12.19");
});

test("any days get few indices, which do not overlap, and are found again by name", async () => {
  const near = fc.integer({ min: TODAY - 100, max: TODAY + 100 });
  const day = fc.oneof(near, fc.integer({ min: ALL_DAYS.firstDay, max: ALL_DAYS.endDay - 1 }));
  await fc.assert(
    fc.property(fc.array(day, { minLength: 400, maxLength: 400 }), (days) => {
      const indices: IndexRange[] = [];
      for (const each of days)
        if (!indexOfDay(indices, each)) indices.push(planIndex(WEEK, indices, each, TODAY));
      const holding = (each: number) => indices.filter((index) => indexOfDay([index], each));
      for (const each of [...days, ...indices.map(({ firstDay }) => firstDay)])
        expect(holding(each)).toHaveLength(1);
      expect(indices.length).toBeLessThan(100);
      expect(indices.map(({ name }) => parseIndexName("weir", name))).toEqual(indices);
      expect(parseIndexName("other", indices[0]!.name)).toBeUndefined();
    }),
    { numRuns: 10 },
  );
});

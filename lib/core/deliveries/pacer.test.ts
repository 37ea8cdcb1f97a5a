import * as fc from "fast-check";
import { expect, it } from "vitest";

import { createPacer } from "./pacer.ts";

it("never starts more than the rate within a second, however late its timer fires", async () => {
  const lateness = fc.array(fc.constantFrom(0, 0, 0, 1, 5, 50, 2_000), { minLength: 200, maxLength: 600 });
  const property = fc.property(fc.integer({ min: 1, max: 100 }), lateness, (perSecond, delays) => {
    const pacer = createPacer();
    let now = 0;
    const starts = delays.map((late) => {
      now += pacer.waitMs(now) + late;
      pacer.started(now, perSecond);
      return now;
    });
    for (const [index, start] of starts.slice(perSecond).entries())
      expect(start - starts[index]!).toBeGreaterThan(1_000 - 1e-6);
  });
  await fc.assert(property, { seed: 1, numRuns: 30 });
});

it("does not wait without a limit", () => {
  const pacer = createPacer();
  pacer.started(0, Infinity);
  expect(pacer.waitMs(0)).toBe(0);
});

import { expect, it } from "vitest";

import { afterLeasing, allowedCount } from "./pull-limits.ts";

it.each([1, 2, 7, 10, 19, 100, 333, 5_000])(
  "gives clients that ask every 7 ms nearly all of %d a second, and never a fifth more within one",
  (maxPerSecond) => {
    const times: number[] = [];
    let usage = { now: 1e15, inFlight: 0, nextLeaseAt: 0 };
    while (usage.now < 1e15 + 20e6) {
      const count = allowedCount({ maxPerSecond }, usage);
      times.push(...Array<number>(count).fill(usage.now));
      usage = { ...afterLeasing({ maxPerSecond }, usage, count), now: usage.now + 7_000 };
    }
    expect(times.length / 20 / maxPerSecond).toBeGreaterThan(0.95);
    expect(times.length / 20 / maxPerSecond).toBeLessThan(1.01);
    const most = Math.floor(1.2 * maxPerSecond);
    expect(times.slice(most).filter((time, index) => time - times[index]! < 1e6)).toEqual([]);
  },
);

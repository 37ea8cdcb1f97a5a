import { expect, test } from "vitest";

import { createBatchDelay } from "./batching.ts";

test("a batch waits for the rest of 8 ms, and only while the event loop is more than half busy", () => {
  let loop = { idle: 0, active: 0 };
  const delayMs = createBatchDelay(() => loop);
  function delaysAfter(idle: number, active: number): number[] {
    loop = { idle: loop.idle + idle, active: loop.active + active };
    return [0, 3, 8, Infinity].map(delayMs);
  }
  const [none, paced] = [
    [0, 0, 0, 0],
    [8, 5, 0, 0],
  ];

  expect(delaysAfter(0, 0), "at the start").toEqual(none);
  expect(delaysAfter(3_600_000, 1_000), "in a quiet hour").toEqual(none);
  expect(delaysAfter(0, 50), "in a short burst").toEqual(none);
  expect(delaysAfter(100, 100), "as soon as the load lasts").toEqual(paced);
  expect(delaysAfter(50, 0), "in a short pause").toEqual(paced);
  expect(delaysAfter(0, 3_600_000), "in a busy hour").toEqual(paced);
  expect(delaysAfter(125, 125), "as soon as the load is down to a half").toEqual(none);
});

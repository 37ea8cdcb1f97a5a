import { expect, test } from "vitest";

import { createBatchDelay } from "./batching.ts";

test("a batch waits for the rest of 8 ms, and only if the event loop was recently more than half busy", () => {
  let loop = { idle: 0, active: 0 };
  const delayMs = createBatchDelay(() => loop);
  function delaysAfter(idle: number, active: number): number[] {
    loop = { idle: loop.idle + idle, active: loop.active + active };
    return [0, 3, 8, Infinity].map((elapsedMs) => delayMs(elapsedMs));
  }
  const [none, paced] = [
    [0, 0, 0, 0],
    [8, 5, 0, 0],
  ];

  expect(delaysAfter(0, 0), "at the start").toEqual(none);
  expect(delaysAfter(3_600_000, 1_000), "in a quiet hour").toEqual(none);
  expect(delaysAfter(0, 50), "in a short burst").toEqual(none);
  expect(delaysAfter(125, 75), "at half its time").toEqual(none);
  expect(delaysAfter(120, 130), "at just over half").toEqual(paced);
  expect(delaysAfter(400, 100), "soon after so little load").toEqual(none);
  expect(delaysAfter(0, 250), "at full load").toEqual(paced);
  expect(delayMs(3, 25), "with an interval of its own").toBe(22);
  expect(delaysAfter(2_000, 1_000), "while waiting keeps that load down").toEqual(paced);
  expect(delaysAfter(1_000, 250), "a few seconds later").toEqual(none);
});

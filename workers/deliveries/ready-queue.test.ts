import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type DueDelivery } from "#postgres/deliveries/gate.ts";

import { createMemoryBudget } from "./memory-budget.ts";
import { createReadyQueue } from "./ready-queue.ts";

const READ_MS = 40;
const DELIVERY = { stored: { event: {} } } as DueDelivery;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Keeps a queue filled from an endless backlog. Returns a function that takes from it at a rate for ten seconds. */
function startBacklog() {
  let [dropped, isReading] = [0, false];
  const queue = createReadyQueue(
    createMemoryBudget(() => {}),
    ({ length }) => (dropped += length),
  );

  function read(): void {
    const { batchSize: length } = queue;
    isReading = true;
    setTimeout(() => {
      isReading = false;
      queue.push(Array.from({ length }, () => DELIVERY));
    }, READ_MS);
  }

  return (perSecond: number) => {
    let missed = 0;
    dropped = 0;
    for (let turn = 0; turn < 10 * perSecond; turn += 1) {
      if (queue.take() === undefined) missed += 1;
      if (queue.isLow && !isReading) read();
      vi.advanceTimersByTime(1_000 / perSecond);
    }
    return { dropped, missed };
  };
}

test.each([50, 200, 500, 1_000, 1_500, 1_900, 4_000])(
  "an endpoint that takes %i a second never waits for a read, and nothing is read twice",
  (perSecond) => {
    const drain = startBacklog();
    drain(perSecond);
    expect(drain(perSecond)).toEqual({ dropped: 0, missed: 0 });
  },
);

test("it settles again when the endpoint slows down, and when it speeds up", () => {
  const drain = startBacklog();
  for (const perSecond of [4_000, 200, 2_000]) {
    drain(perSecond);
    expect(drain(perSecond)).toEqual({ dropped: 0, missed: 0 });
  }
});

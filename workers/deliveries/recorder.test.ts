import { setImmediate } from "node:timers/promises";

import { expect, onTestFinished, test, vi } from "vitest";

import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { type Logger } from "#runtime/log.ts";

import { type Dispatcher } from "./dispatcher.ts";
import { createRecorder } from "./recorder.ts";

const STEP_MS = 50;

/** Makes so many requests in each step of time, and returns when the recorder asked for a report. */
async function recordTimes(counts: readonly number[], urgentStep?: number): Promise<number[]> {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const times: number[] = [];
  const dispatcher: Pick<Dispatcher, "beginRecord"> = {
    beginRecord: () => void times.push(performance.now()),
  };
  // Without a report, it uses neither the database, the store nor the log.
  const recorder = createRecorder(
    {} as Database,
    { store: {} as EventSource, leaseMs: 0, tenantLimits: DEFAULT_TENANT_LIMITS },
    {} as Logger,
  );
  const stopping = new AbortController();
  const running = Promise.all(recorder.tasks.map((task) => task.run(stopping.signal)));
  for (let step = 0; step < counts.length + 20; step++) {
    await setImmediate().then(setImmediate);
    for (let left = counts[step] ?? 0; left > 0; left--)
      recorder.record(dispatcher as Dispatcher, step === urgentStep);
    await setImmediate().then(setImmediate);
    vi.advanceTimersByTime(STEP_MS);
  }
  stopping.abort();
  await running;
  return times;
}

const steady = (count: number, ms: number): number[] => Array.from({ length: ms / STEP_MS }, () => count);

// The first batch collects for 250 ms. If it has fewer than 100 outcomes and more follow soon, that is a trickle, which
// collects for 500 ms. The heavier load has 5 steps of 25 in a batch. A batch of 500 is recorded at once.
test.each([
  ["a lone outcome waits for a quarter of a second", [1, ...steady(0, 950), 1], [250, 1_250]],
  ["a trickle is recorded twice a second, up to its last outcome", steady(1, 1_000), [250, 750, 1_250]],
  ["a heavier load is recorded four times a second", steady(25, 750), [250, 500, 750]],
  ["a backlog does not wait after a trickle", [...steady(1, 300), 500], [250, 300]],
])("%s", async (_, counts, times) => {
  expect(await recordTimes(counts)).toEqual(times);
});

test("an outcome that something waits for is recorded at once, even in a trickle", async () => {
  expect(await recordTimes(steady(1, 350), 6)).toEqual([250, 6 * STEP_MS]);
});

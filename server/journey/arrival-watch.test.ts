import { setImmediate } from "node:timers/promises";
import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type Arrival } from "#postgres/journey/arrivals.ts";
import { type Follower } from "#postgres/log/progress.ts";
import { createArrivalWatch } from "./arrival-watch.ts";

const STORED: Arrival = { stage: "stored", deliveries: [], truncated: false };

beforeEach(() => void vi.useFakeTimers({ toFake: ["performance"] }));
afterEach(() => void vi.useRealTimers());

function setUp(capacity = 10) {
  const followers = new Set<Follower>();
  const state = { stored: new Set<string>(), lookups: [] as string[][], isDown: false };
  const watch = createArrivalWatch({
    capacity,
    progress: {
      follow(follower) {
        followers.add(follower);
        return { [Symbol.dispose]: () => void followers.delete(follower) };
      },
    },
    async lookUp(events) {
      state.lookups.push(events.map(({ id }) => id));
      const arrivals = events.map(({ id }) => (state.stored.has(id) ? STORED : undefined));
      await Promise.resolve();
      if (state.isDown) throw new Error("unavailable");
      return arrivals;
    },
  });
  return {
    state,
    followers,
    join: (id: string) => watch.join({ source: "/a", id, time: undefined }),
    report: async (offset: bigint) => {
      for (const follower of followers)
        follower({ passed: new Map([[0, offset]]), began: new Map(), since: 0 });
      await setImmediate();
    },
  };
}

test("looks up all waiters together, and only when the checkpoints have moved", async () => {
  const { state, join, report } = setUp();
  const [, second] = [join("1"), join("2")];
  await report(1n);
  await report(1n);
  expect(state.lookups).toEqual([["1", "2"]]);
  state.stored.add("2");
  await report(2n);
  expect(await second!.arrival).toBe(STORED);
});

test("does not miss progress that is reported during a lookup", async () => {
  const { state, join, report } = setUp();
  const waiter = join("1")!;
  void report(1n);
  state.stored.add("1");
  await report(2n);
  expect(await waiter.arrival).toBe(STORED);
});

test("repeats a failed lookup at the next update", async () => {
  const { state, join, report } = setUp();
  const waiter = join("1")!;
  state.stored.add("1");
  state.isDown = true;
  await report(1n);
  state.isDown = false;
  await report(1n);
  expect(await waiter.arrival).toBe(STORED);
});

test("finds an event that was stored below the high-water mark", async () => {
  const { state, join, report } = setUp();
  const waiter = join("1")!;
  await report(9n);
  state.stored.add("1");
  vi.advanceTimersByTime(6_000);
  await report(9n);
  expect(await waiter.arrival).toBe(STORED);
});

test("limits the waiters, and stops following when the last one leaves", () => {
  const { followers, join } = setUp(1);
  const waiter = join("1")!;
  expect(join("2")).toBeUndefined();
  waiter[Symbol.dispose]();
  expect(followers.size).toBe(0);
  expect(join("2")).toBeDefined();
});

import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type Pulled } from "#postgres/deliveries/pull/pull.ts";

import { createQueueMemory, type QueueMemory } from "./queue-memory.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const EMPTY = { isActive: true, mayPrefetch: true, hasFound: false, nextDueMs: Infinity, leaseMs: 500 };

const read = (memory: QueueMemory, pulled: Partial<Pulled> = {}, ordered = false) =>
  memory.remember({ key: 1, ordered }, async () => ({ ...EMPTY, ...pulled }) as Pulled);

test.each([
  ["a retry is due", { nextDueMs: 500 }],
  ["the leases of the last pull end", { hasFound: true }],
])("a wait needs no read until %s", async (_, pulled) => {
  const memory = createQueueMemory();
  await read(memory, pulled);
  vi.advanceTimersByTime(400);
  expect(memory.recall(1)).toMatchObject({ hasFound: false, nextDueMs: 100 });
  vi.advanceTimersByTime(100);
  expect(memory.recall(1)).toBeUndefined();
});

test.each([1, undefined])("a wake-up for %s during a read is not lost", async (key) => {
  const memory = createQueueMemory();
  const reading = read(memory);
  memory.forget(key);
  await reading;
  expect(memory.recall(1)).toBeUndefined();
});

test.each([
  ["an unordered queue", true, { hasFound: true }, false],
  ["an empty ordered queue", true, {}, true],
  ["an ordered queue with a lease", undefined, { hasFound: true }, true],
  ["a paused queue", undefined, { isActive: false }, false],
  ["a queue with a limit", undefined, { mayPrefetch: false }, false],
])("a new delivery in %s answers one wait without a read: %s", async (_, hasFound, pulled, ordered) => {
  const memory = createQueueMemory();
  await read(memory, pulled, ordered);
  memory.noteDue(1);
  memory.forget(1);
  expect([memory.recall(1)?.hasFound, memory.recall(1)]).toEqual([hasFound, undefined]);
});

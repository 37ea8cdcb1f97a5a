import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type Pulled } from "#postgres/deliveries/pull/pull.ts";

import { createEmptyQueueCache, type EmptyQueueCache } from "./empty-queue-cache.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const EMPTY = { isActive: true, mayPrefetch: true, hasFound: false, nextDueMs: Infinity, leaseMs: 500 };

const read = (emptyQueues: EmptyQueueCache, pulled: Partial<Pulled> = {}, ordered = false) =>
  emptyQueues.refresh({ key: 1, ordered }, async () => ({ ...EMPTY, ...pulled }) as Pulled);

test.each([
  ["a retry is due", { nextDueMs: 500 }],
  ["the leases of the last pull end", { hasFound: true }],
])("a wait needs no read until %s", async (_, pulled) => {
  const emptyQueues = createEmptyQueueCache();
  await read(emptyQueues, pulled);
  vi.advanceTimersByTime(400);
  expect(emptyQueues.get(1)).toMatchObject({ hasFound: false, nextDueMs: 100 });
  vi.advanceTimersByTime(100);
  expect(emptyQueues.get(1)).toBeUndefined();
});

test.each([1, undefined])("a wake-up for %s during a read is not lost", async (key) => {
  const emptyQueues = createEmptyQueueCache();
  const reading = read(emptyQueues);
  emptyQueues.invalidate(key);
  await reading;
  expect(emptyQueues.get(1)).toBeUndefined();
});

test.each([
  ["an unordered queue", true, { hasFound: true }, false],
  ["an empty ordered queue", true, {}, true],
  ["an ordered queue with a lease", undefined, { hasFound: true }, true],
  ["a paused queue", undefined, { isActive: false }, false],
  ["a queue with a limit", undefined, { mayPrefetch: false }, false],
])("a new delivery in %s answers one wait without a read: %s", async (_, hasFound, pulled, ordered) => {
  const emptyQueues = createEmptyQueueCache();
  await read(emptyQueues, pulled, ordered);
  emptyQueues.noteDue(1);
  emptyQueues.invalidate(1);
  expect([emptyQueues.get(1)?.hasFound, emptyQueues.get(1)]).toEqual([hasFound, undefined]);
});

import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type Logger } from "#runtime/log.ts";

import { createCommitter } from "./committer.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function start() {
  const requests: Record<number, bigint>[] = [];
  const state = { isOwner: true };
  const commit = async (offsets: ReadonlyMap<number, bigint>): Promise<void> =>
    void requests.push(Object.fromEntries(offsets));
  return { requests, state, committer: createCommitter({ commit }, () => state.isOwner, {} as Logger) };
}

test("commits the first offset at once, and then only the latest of each partition, after a pause", async () => {
  const { requests, committer } = start();
  for (let offset = 1n; offset <= 50n; offset++) {
    committer.commit(Number(offset % 2n), offset);
    await vi.advanceTimersByTimeAsync(2);
  }
  expect(requests).toEqual([{ 1: 1n }]);
  await vi.runAllTimersAsync();
  expect(requests).toEqual([{ 1: 1n }, { 0: 50n, 1: 49n }]);
});

test("flushes waiting offsets, unless the partitions were lost", async () => {
  const { requests, state, committer } = start();
  for (const offset of [1n, 2n]) {
    committer.commit(0, offset);
    await committer.flush();
  }
  committer.commit(0, 3n);
  state.isOwner = false;
  await committer.flush();
  await vi.runAllTimersAsync();
  expect(requests).toEqual([{ 0: 1n }, { 0: 2n }]);
});

import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { createResultQueue, MAX_BATCH, type ResultQueueOptions } from "./result-queue.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);

function setUp(expectsPull = false) {
  const send = vi.fn<ResultQueueOptions["send"]>().mockResolvedValue([]);
  const stop = new AbortController();
  const queue = createResultQueue({
    send,
    onFailure: () => 1_000,
    expectsPull: () => expectsPull,
    isAwaited: () => stop.signal.aborted,
    stopping: stop.signal,
  });
  return { queue, send, stop, sent: () => send.mock.calls.map(([ackIds]) => ackIds) };
}

test("results that are added together share a call, up to the limit", async () => {
  const { queue, sent } = setUp();
  for (let index = 0; index <= MAX_BATCH; index++) void queue.add(String(index), 0);
  await pass(10);
  expect(sent().map(({ length }) => length)).toEqual([MAX_BATCH, 1]);
});

test("no result overtakes one whose call has failed, even once a stopping consumer has given up on that", async () => {
  const { queue, send, stop, sent } = setUp();
  send.mockRejectedValueOnce(new Error("unavailable"));
  stop.abort();
  const first = queue.add("a", 0);
  await pass(10);
  expect(await first).toBe("unknown");
  void queue.add("b", 0);
  expect(queue.carry().ackIds).toEqual([]);
  await pass(2_000);
  expect(sent()).toEqual([["a"], ["a", "b"]]);
});

test("results wait for a pull, but not for long", async () => {
  const { queue, sent } = setUp(true);
  const receipts = [queue.add("a", 0), queue.add("b", 0)];
  // A result waits 100 ms for a pull.
  await pass(99);
  queue.carry().end(["b"]);
  receipts.push(queue.add("c", 0));
  await pass(100);
  expect([sent(), await Promise.all(receipts)]).toEqual([[["c"]], ["recorded", "expired", "recorded"]]);
});

test("results that may be delayed share a call, within 100 ms of the first", async () => {
  const { queue, sent } = setUp();
  void queue.add("a", 0, true);
  await pass(99);
  void queue.add("b", 0, true);
  await pass(1);
  expect(sent()).toEqual([["a", "b"]]);
});

test("a delayed result is sent at once with one that cannot wait, or when the consumer stops", async () => {
  const { queue, stop, sent } = setUp();
  void queue.add("a", 0, true);
  void queue.add("b", 0);
  await pass(1);
  void queue.add("c", 0, true);
  stop.abort();
  queue.schedule();
  await pass(1);
  expect(sent()).toEqual([["a", "b"], ["c"]]);
});

test.each(["fails", "hangs"])(
  "results are sent again if their pull %s, and then do not count as expired",
  async (fate) => {
    const { queue, send, sent } = setUp(true);
    send.mockResolvedValue(["a"]);
    const receipt = queue.add("a", 0);
    const carried = queue.carry();
    if (fate === "fails") carried.end(undefined);
    // A pull gets a second to confirm the results that it carries.
    await pass(fate === "fails" ? 0 : 1_000);
    expect([sent(), await receipt]).toEqual([[["a"]], "unknown"]);
  },
);

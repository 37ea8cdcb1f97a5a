import { setImmediate as turn } from "node:timers/promises";

import { createRouterTransport } from "@connectrpc/connect";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { createWeirClient, IngestService } from "../../sdk/node.ts";
import { numbers } from "../../sdk/testing/publisher.ts";

// The clock stands still, and the event loop turns as usual.
beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

/** Keeps the SDK's backup timer, which runs on real time, from sending a batch when a busy machine delays the test. */
function stopBackupTimer(): void {
  const spy = vi.spyOn(AbortSignal, "timeout").mockImplementation(() => new AbortController().signal);
  onTestFinished(() => spy.mockRestore());
}

const eventOf = (id: number) => ({ source: "/s", type: "t", subject: String(id) });

function setUp(answered?: Promise<void>) {
  const sizes: number[] = [];
  const transport = createRouterTransport(({ rpc }) =>
    rpc(IngestService.method.batchCreateEvents, async ({ events }) => {
      sizes.push(events.length);
      await answered;
      const receipt = { case: "receipt" as const, value: { position: {}, acceptTime: {} } };
      return { results: events.map(() => ({ outcome: receipt })) };
    }),
  );
  return { weir: createWeirClient({ transport, token: "t" }), sizes };
}

test("publish sends at the end of the event loop's turn, or after 1 ms while a call is running", async () => {
  stopBackupTimer();
  const { weir, sizes } = setUp(new Promise(() => {}));
  for (const ids of [[1, 2, 3], [4], [5]]) {
    for (const id of ids) void weir.publish(eventOf(id));
    await turn();
    expect(sizes).toEqual([3]);
  }
  vi.advanceTimersByTime(1);
  await turn();
  expect(sizes).toEqual([3, 2]);
});

test("a quiet publisher sends at once, and its next batch waits until 5 ms later", async () => {
  stopBackupTimer();
  const { weir, sizes } = setUp();
  await using publisher = weir.publisher();
  for (const id of numbers(4)) {
    void publisher.publish(eventOf(id));
    await turn();
    expect(sizes).toEqual([1]);
    vi.advanceTimersByTime(1);
  }
  vi.advanceTimersByTime(1);
  await turn();
  expect(sizes).toEqual([1, 3]);
});

test("a quiet publisher with lingerMs waits", async () => {
  stopBackupTimer();
  const { weir, sizes } = setUp();
  await using publisher = weir.publisher({ lingerMs: 1_000 });
  void publisher.publish(eventOf(1));
  await turn();
  expect(sizes).toEqual([]);
});

test.each(["publish", "publisher"])("a loop forms full batches with %s", async (way) => {
  // As over a network, no answer arrives while the loop runs.
  const { weir, sizes } = setUp(turn());
  await using publisher = weir.publisher();
  const receipts: Promise<unknown>[] = [];
  for (const id of numbers(1_000)) {
    if (way === "publisher") await publisher.ready();
    receipts.push((way === "publisher" ? publisher : weir).publish(eventOf(id)));
  }
  await Promise.all(receipts);
  expect(sizes).toEqual([256, 256, 256, 232]);
});

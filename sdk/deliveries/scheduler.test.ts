import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { pause } from "../waits.ts";
import { type Lease } from "./leases/lease.ts";
import { createScheduler, type SchedulerOptions } from "./scheduler.ts";
import { type Task } from "./task.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const ACK_MS = 10;
const MAX_LEASE_MS = 60_000;
const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);
const names = (length: number): string[] => Array.from({ length }, (_, index) => `e${index}`);

type TestTask = Task & { readonly handlerMs: number };

/** A scheduler whose handler fails for the name "fails". `runBatch` replaces it if it gets several deliveries. */
function setUp(
  concurrency?: number,
  prefetch?: boolean,
  overrides: Partial<SchedulerOptions> = {},
  runBatch?: (batch: readonly Task[]) => Promise<unknown>,
) {
  const log = { run: [], ack: [], fail: [], release: [], backOff: [], abandon: [], report: [] } as Record<
    string,
    string[]
  >;
  const nameOf = new Map<Lease, string>();
  const take = (what: string, leases: Iterable<Lease>, ms = ACK_MS) => {
    for (const lease of leases) log[what]!.push(nameOf.get(lease)!);
    return pause(ms);
  };
  function handle(batch: readonly Task[]): Promise<unknown> {
    const { name, lease, handlerMs } = batch[0] as TestTask;
    if (batch.length > 1) return runBatch!(batch);
    return name.startsWith("fails") ? Promise.reject(new Error(name)) : take("run", [lease], handlerMs);
  }
  const scheduler = createScheduler({
    slots: concurrency ?? 10,
    prefetch: prefetch ? "runs" : (prefetch ?? concurrency) === undefined ? "deliveries" : "none",
    maxSize: 1,
    maxWaitMs: 0,
    maxLeaseMs: MAX_LEASE_MS,
    blockedMs: () => 0,
    onChange() {},
    onBlocked() {},
    recheck: () => pause(ACK_MS),
    fail: (errors) => take("fail", errors.keys()),
    backOff: (leases) => take("backOff", leases),
    releaseRunning: (leases) => take("backOff", leases),
    hasInbox: false,
    call: (batch) => ({
      run: () =>
        handle(batch).then(
          () => ({ failed: new Map(), rest: { kind: "succeeded" } }),
          (error: unknown) => ({ failed: new Map(), rest: { kind: "threw", error } }),
        ),
      abandon: () => void log["report"]!.push(...batch.map(({ name }) => name)),
      report() {},
    }),
    ...overrides,
  });
  function add(
    added: readonly string[],
    handlerMs: number,
    rest: Partial<Task> & { continuesRun?: true } = {},
  ): void {
    const tasks: TestTask[] = [];
    for (const name of added) {
      const lease: Lease = {
        endReason: undefined,
        isUnwanted: false,
        signal: () => new AbortController().signal,
        confirmedAt: () => 0,
        ack: () => take("ack", [lease]),
        release: () => take("release", [lease]),
        abandon: () => void take("abandon", [lease], 0),
        interrupt() {},
      };
      nameOf.set(lease, name);
      const receivedAt = performance.now();
      tasks.push({
        name,
        lease,
        handlerMs,
        receivedAt,
        checkedAt: receivedAt,
        previous: rest.continuesRun && tasks.at(-1),
        group: "",
        isIsolated: false,
        mayPrefetch: true,
        bytes: 0,
        acceptedAt: Infinity,
        isReadable: () => true,
        state: "waiting",
        ...rest,
      } as TestTask);
    }
    scheduler.add(tasks, true);
  }
  return { scheduler, log, add };
}

// The prefetch grows by one for each of the 40 deliveries, up to what the default of 10 handlers can finish in 200 ms. That
// is two each at 90 ms, and none at 300 ms.
test.each([
  ["quick handlers", undefined, 1, true, 40],
  ["handlers of 90 ms", undefined, 90, true, 20],
  ["slow handlers", undefined, 300, true, 0],
  ["an explicit concurrency", 10, 1, true, 0],
  ["a server that does not allow it", undefined, 1, false, 0],
])("prefetches as much as is right for %s", async (_, concurrency, handlerMs, mayPrefetch, prefetchCount) => {
  const { scheduler, add } = setUp(concurrency);
  for (let round = 0; round < 4; round++) {
    add(names(10), handlerMs, { mayPrefetch });
    await pass(1_000);
  }
  expect(scheduler.demand()).toEqual({ maxCount: 10, prefetchCount });
});

test.each([
  [undefined, 10],
  [10, undefined],
])("with the concurrency %s, asks for %s more before the acks have arrived", async (concurrency, count) => {
  const { scheduler, add } = setUp(concurrency);
  add(names(10), 1);
  await pass(ACK_MS / 2);
  expect([scheduler.demand()?.maxCount, scheduler.isIdle()]).toEqual([count, false]);
});

test.each([
  ["quick and even", 10, [5, 5], 10],
  ["slower than the limit", 10, [50, 50], 0],
  ["uneven", 10, [1, 9], 0],
  ["followed by prefetched deliveries", undefined, [5, 5], 0],
])(
  "knows how long a pull should wait for handlers that are %s",
  async (_, concurrency, durations, waitMs) => {
    const { scheduler, add } = setUp(concurrency);
    for (const handlerMs of Array.from({ length: 20 }, () => durations).flat()) {
      add(names(1), handlerMs);
      await pass(100);
    }
    add(["hangs"], 5_000);
    expect(scheduler.remainingMs(20)).toBeCloseTo(waitMs);
    await pass(waitMs);
    expect(scheduler.remainingMs(20)).toBeCloseTo(0);
  },
);

test("prefetches a whole batch, even after a small batch", async () => {
  const { scheduler, add } = setUp(1, true, { maxSize: 30 });
  add(["quick"], 1);
  await pass(100);
  add(["running"], 100);
  expect(scheduler.demand()).toMatchObject({ maxCount: 1, prefetchCount: 29 });
});

test("releases what has not begun in half a second, and stops prefetching", async () => {
  const { scheduler, log, add } = setUp();
  add(names(10), 1);
  await pass(100);
  add(names(12), 5_000);
  await pass(499);
  expect(log["release"]).toEqual([]);
  await pass(1);
  expect([log["release"], scheduler.demand()]).toEqual([["e10", "e11"], undefined]);
});

test("a delivery that comes back waits for its earlier handler", async () => {
  const { log, add } = setUp();
  add(["a"], 100);
  add(["a", "b"], 1);
  await pass(99);
  expect(log["run"]).toEqual(["a", "b"]);
  await pass(1);
  expect(log["run"]).toEqual(["a", "b", "a"]);
});

test("a delivery whose earlier handler hangs takes no slot, uses no attempt, and is given back after a second", async () => {
  const { scheduler, log, add } = setUp(1);
  add(["hangs"], Infinity);
  await pass(MAX_LEASE_MS);
  add(["hangs"], 1, { isIsolated: true });
  await pass(999);
  expect([scheduler.demand()?.maxCount, log["backOff"]]).toEqual([1, []]);
  await pass(100);
  expect(log).toMatchObject({ run: ["hangs"], backOff: ["hangs"], fail: [], release: [] });
});

test("up to 100 abandoned handlers give up their slots, and their late results are sent", async () => {
  const { scheduler, log, add } = setUp(105);
  add(names(105), 2 * MAX_LEASE_MS);
  await pass(MAX_LEASE_MS);
  expect([scheduler.demand()?.maxCount, scheduler.isIdle()]).toEqual([100, true]);
  await pass(MAX_LEASE_MS);
  expect(log).toMatchObject({ abandon: names(105), report: names(105), ack: names(105) });
});

test("an isolated delivery begins after the others' acks, and nothing is pulled until its own", async () => {
  const { scheduler, log, add } = setUp();
  add(["a"], 100);
  add(["isolated"], 100, { isIsolated: true });
  await pass(100 + ACK_MS - 1);
  expect([log["run"], scheduler.demand()]).toEqual([["a"], undefined]);
  await pass(100 + ACK_MS);
  expect([log["ack"], scheduler.demand()]).toEqual([["a", "isolated"], undefined]);
  await pass(1);
  // The prefetch has grown by one for "a", and isolation leaves it as it is.
  expect(scheduler.demand()).toEqual({ maxCount: 10, prefetchCount: 1 });
});

test("isolation holds up a consumer for two seconds at most", async () => {
  const { scheduler, log, add } = setUp(undefined, undefined, { recheck: async () => {} });
  add(["a"], Infinity);
  add(["isolated"], Infinity, { isIsolated: true });
  await pass(2_000);
  // The two handlers still have their slots, of the default 10.
  expect([log["run"], scheduler.demand()?.maxCount]).toEqual([["a", "isolated"], 10 - 2]);
});

test.each([
  // Four handlers of 50 ms fit into 200 ms, in each slot or in one run.
  [2, true, { maxCount: 2, prefetchCount: 8, maxRunLength: 4 }],
  [undefined, false, { maxCount: 10, prefetchCount: 0 }],
])("with the concurrency %s, follows prefetch: %s", async (concurrency, prefetch, demand) => {
  const { scheduler, add } = setUp(concurrency, prefetch);
  add(names(10), 50);
  await pass(1_000);
  expect(scheduler.demand()).toEqual(demand);
});

test("a pull may replace the deliveries whose acks it carries", async () => {
  const { scheduler, add } = setUp(10);
  add(names(10), 1);
  await pass(ACK_MS / 2);
  expect(scheduler.demand(7)).toEqual({ maxCount: 7, prefetchCount: 0 });
});

test("a run's deliveries begin one after another, beside other keys, and those after a failure are released", async () => {
  const { log, add } = setUp(10, true);
  add(["a", "b", "fails", "c", "d"], 20, { continuesRun: true });
  add(["other"], 20);
  await pass(19);
  expect(log["run"]).toEqual(["a", "other"]);
  await pass(100);
  expect(log).toMatchObject({ run: ["a", "other", "b"], fail: ["fails"], release: ["c", "d"] });
});

test("the rest of a run goes back while a slow handler is still running", async () => {
  const { log, add } = setUp(1, true);
  add(["a", "b", "c"], 5_000, { continuesRun: true });
  await pass(500);
  expect(log).toMatchObject({ run: ["a"], release: ["b", "c"] });
});

test("after a handler has blocked the event loop, the next begins only when Weir has its result", async () => {
  const { scheduler, log, add } = setUp(10, undefined, {
    blockedMs: (): number => log["run"]!.length * 4_000,
  });
  add(["a", "b"], 20);
  await pass(20 + ACK_MS - 1);
  expect([log["run"], scheduler.awaitsResults()]).toEqual([["a"], true]);
  await pass(100);
  expect(log["ack"]).toEqual(["a", "b"]);
});

/** One handler of batches, which does `run` if it gets several deliveries. */
function setUpBatches(run: (batch: readonly Task[]) => Promise<unknown>, recheckMs = ACK_MS) {
  return setUp(1, true, { maxSize: 100, maxWaitMs: 1_000, recheck: () => pause(recheckMs) }, run);
}

test("a slow search for a bad event releases nothing", async () => {
  const { log, add } = setUpBatches(() => pause(5_000).then(() => Promise.reject(new Error("bad"))));
  add(["a", "fails", "b", "c"], 5_000);
  await pass(40_000);
  expect(log).toMatchObject({ ack: ["a", "b", "c"], fail: ["fails"], release: [] });
});

test("an isolated delivery gets its turn after a slow batch", async () => {
  const { log, add } = setUpBatches(() => pause(5_000));
  add(["a", "b"], 1);
  add(["isolated"], 1, { isIsolated: true });
  await pass(6_000);
  expect(log).toMatchObject({ run: ["isolated"], ack: ["a", "b", "isolated"], release: [] });
});

test("a handler of batches that keeps failing gets at most 20 calls a second", async () => {
  const { log, add } = setUpBatches(() => Promise.reject(new Error("down")));
  // The scheduler releases what it cannot try soon, so new deliveries keep arriving.
  for (let ms = 0; ms < 3_000; ms += 20) {
    if (ms === 2_000) log["fail"]!.length = 0;
    add([`fails ${ms}`, `fails ${ms + 1}`], 1, { mayPrefetch: false });
    await pass(20);
  }
  expect(log["fail"]!.length).toBeGreaterThan(10);
  expect(log["fail"]!.length).toBeLessThanOrEqual(20);
});

test("a batch begins after one slow recheck while more deliveries keep arriving, and a prompt one needs none", async () => {
  const { log, add } = setUpBatches(() => pause(1), 2_000);
  add(names(100), 1);
  await pass(100);
  expect(log["ack"]!.splice(0)).toEqual(names(100));
  for (const name of names(8)) {
    add([name], 1);
    await pass(400);
  }
  expect(log["ack"]).toEqual(names(3));
});

import { expect, onTestFinished, test, vi } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { planAggregation } from "#core/aggregate/query.ts";
import { stored } from "#core/testing/event-sketch.ts";

import { type Share } from "../tenants/shares.ts";
import { createAggregateMemory, NoRoomError } from "./aggregate-memory.ts";

const MIB = 1024 * 1024;
const LARGE = 90 * MIB;

function createServer() {
  const leaseMemory = createAggregateMemory(false);
  return (share: Share) => {
    const call = new AbortController();
    onTestFinished(() => call.abort());
    const lease = leaseMemory(share, { signal: call.signal, abort: (error) => call.abort(error) });
    return { ...lease, call, wait: () => lease.waitForRoom(call.signal) };
  };
}

function useFakeTimers(): void {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
}

test("one call at a time is large, and smaller calls run beside it within their shares", async () => {
  const start = createServer();
  const large = start("operator");
  large.reserve(10 * MIB);
  large.reserve(LARGE);
  start({ tenant: "a" }).reserve(17 * MIB);
  const second = start({ tenant: "a" });
  second.reserve(MIB);
  expect(() => second.reserve(MIB + 1)).toThrow(NoRoomError);
  start({ tenant: "b" }).reserve(9 * MIB);
  start("operator").reserve(9 * MIB);
  expect(() => start("operator").reserve(2 * MIB)).toThrow(NoRoomError);

  const waiting = second.wait();
  large.call.abort();
  await waiting;
  second.reserve(LARGE);
  expect(() => start("operator").reserve(LARGE)).toThrow(NoRoomError);
});

test("an aggregation that finds no room frees its arrays at once", () => {
  const start = createServer();
  start("operator").reserve(LARGE);
  start("operator").reserve(32 * MIB);
  const plan = planAggregation({ groupBy: ["id"], percentileOf: "data.v", distinct: "data.v" });
  if (!plan.ok) throw new Error(plan.violations[0].description);
  const aggregation = new Aggregation({ ...plan.value, reserveMemory: start("operator").reserve });
  let before = 0;
  expect(() => {
    for (let n = 0; n < 100_000; n += 1) {
      before = process.memoryUsage().arrayBuffers;
      aggregation.addEvent(stored({ id: String(n % 100), data: `{"v": ${n}}` }));
    }
  }).toThrow(NoRoomError);
  expect(before - process.memoryUsage().arrayBuffers).toBeGreaterThan(MIB / 2);
});

test("a call that has ended keeps no memory and gets none", () => {
  const start = createServer();
  const ended = start("operator");
  ended.reserve(20 * MIB);
  ended.call.abort();
  expect(() => ended.reserve(LARGE)).toThrow("aborted");
  start("operator").reserve(LARGE);
  start("operator").reserve(33 * MIB);
});

test("a call that waits in vain is told what to do, and an operator keeps its permit", async () => {
  useFakeTimers();
  const start = createServer();
  const large = start("operator");
  large.reserve(LARGE);
  await vi.advanceTimersByTimeAsync(60_000);
  const waiting = start("operator").wait();
  await Promise.all([
    expect(waiting).rejects.toThrow("Retry later, use fewer groups, or narrow the filter."),
    vi.advanceTimersByTimeAsync(30_000),
  ]);
  expect(large.call.signal.aborted).toBe(false);
});

test("a large call waits for most of half a minute for another to end", async () => {
  useFakeTimers();
  const start = createServer();
  const large = start("operator");
  large.reserve(LARGE);
  const waiting = start("operator").wait();
  await vi.advanceTimersByTimeAsync(29_000);
  large.call.abort();
  await expect(waiting).resolves.toBeUndefined();
});

test("a tenant's large call ends after half a minute, but only once another call waits", async () => {
  useFakeTimers();
  const start = createServer();
  const large = start({ tenant: "a" });
  large.reserve(LARGE);
  // A viewer gives up after five seconds.
  const early = start({ tenant: "b", filter: "subject = b" }).wait();
  await Promise.all([expect(early).rejects.toThrow("Another large"), vi.advanceTimersByTimeAsync(60_000)]);
  expect(large.call.signal.aborted).toBe(false);
  await Promise.all([start({ tenant: "b" }).wait(), vi.advanceTimersByTimeAsync(1_000)]);
  expect(String(large.call.signal.reason)).toContain("took more than 30 s");
});

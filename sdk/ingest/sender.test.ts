import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import {
  accept,
  event,
  failureWithRetry,
  hang,
  numbers,
  outcome,
  outcomes,
  rig,
} from "../testing/publisher.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

describe("a publisher leaves no timer behind", () => {
  test("when it has flushed a batch before that was due", async () => {
    const { publisher } = rig(accept, { lingerMs: 60_000 });
    const receipt = outcome(publisher.publish(event(1)));
    await publisher.flush();
    expect(vi.getTimerCount()).toBe(0);
    expect(await receipt).toBe("1");
  });

  test("when it is closed within a pause, and lets through who waits for a place", async () => {
    const fails = (): never => {
      throw failureWithRetry(60_000);
    };
    const { publisher } = rig(fails, { timeoutMs: 1_000, bufferEvents: 1 });
    const receipt = outcome(publisher.publish(event(1)));
    const waiting = Promise.all([publisher.ready(), publisher.ready()]);
    const closing = publisher.close();
    await vi.advanceTimersByTimeAsync(1_000);
    await Promise.all([closing, waiting]);
    expect(await receipt).toBe("refused PRODUCER_UNAVAILABLE");
    expect(vi.getTimerCount()).toBe(0);
  });
});

describe("a call that hangs, of a client without a deadline,", () => {
  test("is broken off after a minute, and its events are sent again", async () => {
    const { publisher, calls } = rig((ids, call) => (call === 1 ? hang : accept)(ids, call));
    const receipt = outcome(publisher.publish(event(1)));
    await vi.advanceTimersByTimeAsync(59_000);
    expect(calls).toEqual([["1"]]);
    await vi.advanceTimersByTimeAsync(2_000);
    expect(calls).toEqual([["1"], ["1"]]);
    expect(await receipt).toBe("1");
  });

  test("is broken off when its events are given up, and holds back no others", async () => {
    const { publisher } = rig((ids, call) => (call <= 4 ? hang : accept)(ids, call), {
      batchEvents: 1,
      timeoutMs: 1_000,
    });
    const publish = (id: number) => publisher.publish(event(id, { subject: String(id) }));
    const hung = outcomes(numbers(4).map(publish));
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await hung).toEqual(numbers(4).map(() => "unknown DEADLINE_EXCEEDED"));
    const next = outcome(publish(4));
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await next).toBe("4");
    expect(vi.getTimerCount()).toBe(0);
  });
});

test("the longest pause counts that one of several calls asks for", async () => {
  const asked = [1, 10_000];
  const { publisher, calls } = rig(
    (ids, call) => {
      const ms = asked[call - 1];
      if (ms !== undefined) throw failureWithRetry(ms);
      return accept(ids, call);
    },
    { batchEvents: 1 },
  );
  const receipts = outcomes(numbers(2).map((id) => publisher.publish(event(id, { subject: String(id) }))));
  await vi.advanceTimersByTimeAsync(9_900);
  expect(calls).toHaveLength(2);
  await vi.advanceTimersByTimeAsync(20_000);
  expect(await receipts).toEqual(["0", "1"]);
});

test("thousands may flush at once, each after its own event", async () => {
  vi.useRealTimers();
  const { publisher } = rig(accept);
  const startedAt = performance.now();
  const ended = numbers(8_000).map(async (id) => {
    const receipt = publisher.publish(event(id, { subject: String(id) }));
    await publisher.flush();
    return receipt;
  });
  await Promise.all(ended);
  // The square of their number would take half a minute.
  expect(performance.now() - startedAt).toBeLessThan(10_000);
});

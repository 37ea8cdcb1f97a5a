import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import {
  accept,
  event,
  failureWithRetry,
  hang,
  numbers,
  outcome,
  outcomes,
  createTestPublisher,
} from "../testing/publisher.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

describe("a publisher leaves no timer behind", () => {
  test("after a flush before lingerMs has passed", async () => {
    const { publisher } = createTestPublisher(accept, { lingerMs: 60_000 });
    const receipt = outcome(publisher.publish(event(1)));
    await publisher.flush();
    expect(vi.getTimerCount()).toBe(0);
    expect(await receipt).toBe("1");
  });

  test("when closed during a backoff, and releases producers waiting for a slot", async () => {
    const fails = (): never => {
      throw failureWithRetry(60_000);
    };
    const { publisher } = createTestPublisher(fails, { timeoutMs: 1_000, bufferEvents: 1 });
    const receipt = outcome(publisher.publish(event(1)));
    const waiting = Promise.all([publisher.ready(), publisher.ready()]);
    const closing = publisher.close();
    await vi.advanceTimersByTimeAsync(1_000);
    await Promise.all([closing, waiting]);
    expect(await receipt).toBe("refused PRODUCER_UNAVAILABLE");
    expect(vi.getTimerCount()).toBe(0);
  });
});

describe("a hanging call from a client without a timeout", () => {
  test("is aborted after a minute, and its events are retried", async () => {
    const { publisher, calls } = createTestPublisher((ids, call) => (call === 1 ? hang : accept)(ids, call));
    const receipt = outcome(publisher.publish(event(1)));
    await vi.advanceTimersByTimeAsync(59_000);
    expect(calls).toEqual([["1"]]);
    await vi.advanceTimersByTimeAsync(2_000);
    expect(calls).toEqual([["1"], ["1"]]);
    expect(await receipt).toBe("1");
  });

  test("is aborted when its events time out, and does not block others", async () => {
    const { publisher } = createTestPublisher((ids, call) => (call <= 4 ? hang : accept)(ids, call), {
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

test("waits for the longest retry delay among calls that fail together", async () => {
  const delays = [1, 10_000];
  const { publisher, calls } = createTestPublisher(
    (ids, call) => {
      const ms = delays[call - 1];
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

test("thousands of producers can flush concurrently", async () => {
  vi.useRealTimers();
  const { publisher } = createTestPublisher(accept);
  const receipts = numbers(8_000).map(async (id) => {
    const receipt = publisher.publish(event(id, { subject: String(id) }));
    await publisher.flush();
    return receipt;
  });
  expect(await outcomes(receipts)).toEqual(numbers(8_000).map(String));
});

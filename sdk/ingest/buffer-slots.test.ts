import { afterEach, describe, expect, test, vi } from "vitest";
import {
  accept,
  createTestPublisher,
  event,
  numbers,
  outcome,
  type TestPublisher,
} from "../testing/publisher.ts";
import { type PublisherOptions } from "./publisher.ts";

afterEach(() => vi.useRealTimers());

describe("the buffer", () => {
  const stalled = (options: PublisherOptions): TestPublisher & { readonly respond: () => void } => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const all = createTestPublisher(async (ids) => (await promise, ids.map(() => "receipt")), options);
    return { ...all, respond: () => resolve() };
  };

  test(`rejects events when full if onFull is "refuse"`, async () => {
    const { publisher, respond } = stalled({ bufferEvents: 3, onFull: "refuse" });
    const receipts = numbers(5).map((id) => outcome(publisher.publish(event(id))));
    expect(await Promise.all(receipts.slice(3))).toEqual(["refused BUFFER_FULL", "refused BUFFER_FULL"]);
    expect(publisher.buffered.events).toBe(3);
    respond();
    expect(await Promise.all(receipts.slice(0, 3))).toEqual(["0", "1", "2"]);
    expect(await outcome(publisher.publish(event(5)))).toBe("5");
  });

  test("is never full if its limits are infinite", async () => {
    const { publisher } = createTestPublisher(accept, {
      bufferEvents: Infinity,
      bufferBytes: Infinity,
      onFull: "refuse",
    });
    await Promise.all(numbers(3).map(() => publisher.ready()));
    expect(await outcome(publisher.publish(event(1)))).toBe("1");
  });

  test("blocks ready() at the event limit and at the byte limit", async () => {
    for (const limits of [{ bufferEvents: 3 }, { bufferBytes: 100 }]) {
      const { publisher, respond, log } = stalled(limits);
      let published = 0;
      const producing = (async () => {
        for (const id of numbers(20)) {
          await publisher.ready();
          void publisher.publish(event(id));
          published += 1;
          expect(publisher.buffered.events).toBeLessThanOrEqual(4);
        }
      })();
      await expect.poll(() => published).toBeGreaterThanOrEqual(2);
      const before = published;
      await new Promise((resolve) => setTimeout(resolve));
      expect(published).toBe(before);
      respond();
      await producing;
      await publisher.close();
      expect(log).toEqual(numbers(20).map(String));
    }
  });

  test.concurrent.for([
    [{ bufferEvents: 10 }, { events: 10, bytes: 1_000 }],
    [{ bufferBytes: 400 }, { events: 400, bytes: 400 + 50 }],
  ] as const)(
    "stays within %j however many producers await ready()",
    { tags: "slow" },
    async ([limits, maximum], { expect }) => {
      const { publisher, respond, log } = stalled(limits);
      let peak = { events: 0, bytes: 0 };
      const produce = async (id: number): Promise<unknown> => {
        await publisher.ready();
        const receipt = publisher.publish(event(id));
        if (publisher.buffered.bytes > peak.bytes) peak = publisher.buffered;
        return await receipt;
      };
      const producing = Promise.all(numbers(300).map(produce));
      await expect.poll(() => publisher.buffered.events).toBeGreaterThan(5);
      await new Promise((resolve) => setTimeout(resolve));
      respond();
      await producing;
      expect(peak.events).toBeGreaterThan(5);
      expect(peak.events).toBeLessThanOrEqual(maximum.events);
      expect(peak.bytes).toBeLessThan(maximum.bytes);
      // First come, first served.
      expect(log).toEqual(numbers(300).map(String));
    },
  );

  test("reserves a slot for a slow producer for exactly one second", async () => {
    vi.useFakeTimers();
    const { publisher } = createTestPublisher(accept, { bufferEvents: 2 });
    void publisher.publish(event(1));
    await publisher.flush();
    await Promise.all([publisher.ready(), publisher.ready()]);
    vi.setSystemTime(Date.now() - 60_000);
    let isThrough = false;
    const third = publisher.ready().then(() => (isThrough = true));
    await vi.advanceTimersByTimeAsync(999);
    expect(isThrough).toBe(false);
    await vi.advanceTimersByTimeAsync(1);
    await third;
    expect(vi.getTimerCount()).toBe(0);
  });

  test("releases all waiting producers when the publisher's signal aborts", async () => {
    const controller = new AbortController();
    const { publisher } = stalled({ bufferEvents: 2, signal: controller.signal });
    const waiting = numbers(50).map(async (id) => {
      await publisher.ready();
      return await outcome(publisher.publish(event(id)));
    });
    await expect.poll(() => publisher.buffered.events).toBe(2);
    controller.abort();
    expect(new Set(await Promise.all(waiting))).toEqual(new Set(["refused CANCELLED"]));
  });

  test.each([
    ["batchEvents", 1.5],
    ["bufferEvents", 10.5],
    ["lingerMs", -5],
    ["lingerMs", Number.NaN],
  ])("rejects %s = %d", (name, value) => {
    expect(() => createTestPublisher(accept, { [name]: value })).toThrow(new RegExp(`^${name} must be`));
  });

  test.each([0, -1, Number.NaN])("rejects limits of %d", (limit) => {
    for (const name of ["batchEvents", "batchBytes", "bufferEvents", "bufferBytes", "timeoutMs"]) {
      expect(() => createTestPublisher(accept, { [name]: limit })).toThrow(
        new RegExp(`^${name} must be at least 1`),
      );
    }
  });
});

import { create } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { afterEach, describe, expect, test, vi } from "vitest";
import { CloudEventSchema } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { type PublishError } from "./publish-error.ts";
import {
  accept,
  event,
  failure,
  hang,
  INVALID,
  numbers,
  outcome,
  outcomes,
  createTestPublisher,
  UNAVAILABLE,
  UNKNOWN,
  type Result,
} from "../testing/publisher.ts";
import { type Publisher } from "./publisher.ts";

afterEach(() => vi.useRealTimers());

describe("batching", () => {
  test("sends events published within lingerMs in one call, in order", async () => {
    const { publisher, calls } = createTestPublisher(accept);
    const receipts = numbers(100).map((id) => publisher.publish(event(id, { subject: String(id % 7) })));
    expect(await outcomes(receipts)).toEqual(numbers(100).map(String));
    expect(calls).toHaveLength(1);
    expect(publisher.buffered).toEqual({ events: 0, bytes: 0 });
  });

  test("sends a full batch, by count or bytes, without waiting for lingerMs", async () => {
    const { publisher, calls } = createTestPublisher(accept, {
      lingerMs: 60_000,
      batchEvents: 10,
      batchBytes: 1_000,
    });
    const small = numbers(10).map((id) => publisher.publish(event(id, { subject: String(id) })));
    await outcomes(small);
    const large = ["a", "b"].map((id) =>
      publisher.publish(event(id, { subject: id, data: "x".repeat(900) })),
    );
    await outcomes(large);
    expect(calls).toEqual([numbers(10).map(String), ["a"], ["b"]]);
  });

  test("sends immediately on flush", async () => {
    const { publisher, calls } = createTestPublisher(accept, { lingerMs: 60_000 });
    const receipt = publisher.publish(event(1));
    await publisher.flush();
    expect(await outcome(receipt)).toBe("1");
    expect(calls).toEqual([["1"]]);
  });

  test("shrinks batches if the server reports too many events", async () => {
    const sizes: number[] = [];
    const { publisher, log } = createTestPublisher((ids) => {
      sizes.push(ids.length);
      if (ids.length > 30)
        throw failure(Code.InvalidArgument, "TOO_LARGE", {
          limit: "30",
          actual: String(ids.length),
          unit: "events",
        });
      return accept(ids, 0);
    });
    const receipts = numbers(100).map((id) => publisher.publish(event(id)));
    expect(await outcomes(receipts)).toEqual(numbers(100).map(String));
    expect(log).toEqual(numbers(100).map(String));
    expect(sizes).toEqual([100, 50, 25, 25, 25, 25]);
  });

  test("shrinks batches by bytes until only the oversized event is rejected", async () => {
    const { publisher } = createTestPublisher((ids) => {
      if (ids.includes("7")) throw failure(Code.ResourceExhausted, "MESSAGE_TOO_LARGE");
      return accept(ids, 0);
    });
    const result = await outcomes(numbers(20).map((id) => publisher.publish(event(id))));
    expect(result).toEqual(numbers(20).map((id) => (id === 7 ? "refused MESSAGE_TOO_LARGE" : String(id))));
  });
});

describe("timeouts and cancellation", () => {
  test("rejects at the deadline, and reports whether the event may have been published", async () => {
    vi.useFakeTimers();
    const { publisher } = createTestPublisher(
      (ids) => ids.map((id) => (id === "maybe" ? UNKNOWN : UNAVAILABLE)),
      {
        timeoutMs: 2_000,
      },
    );
    const receipts = ["maybe", "not"].map((id) => outcome(publisher.publish(event(id, { subject: id }))));
    await vi.advanceTimersByTimeAsync(1_999);
    expect(publisher.buffered.events).toBe(2);
    await vi.advanceTimersByTimeAsync(1);
    expect(await Promise.all(receipts)).toEqual([
      "unknown PUBLISH_OUTCOME_UNKNOWN",
      "refused PRODUCER_UNAVAILABLE",
    ]);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(vi.getTimerCount()).toBe(0);
  });

  test.each([-3_600_000, 3_600_000])("keeps deadlines when the system clock changes by %d ms", async (ms) => {
    vi.useFakeTimers();
    const { publisher } = createTestPublisher(hang, { timeoutMs: 2_000 });
    const first = outcome(publisher.publish(event(1)));
    await vi.advanceTimersByTimeAsync(1_000);
    const second = outcome(publisher.publish(event(2, { subject: "2" })));
    vi.setSystemTime(Date.now() + ms);
    await vi.advanceTimersByTimeAsync(1_000);
    expect(publisher.buffered.events).toBe(1);
    expect(await first).toBe("unknown DEADLINE_EXCEEDED");
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await second).toBe("unknown DEADLINE_EXCEEDED");
  });

  test("times out an event without a response before sending the next with its key", async () => {
    vi.useFakeTimers();
    const { publisher, calls } = createTestPublisher((ids, call) => (call === 1 ? hang : accept)(ids, call), {
      timeoutMs: 1_000,
    });
    const first = outcome(publisher.publish(event(1)));
    await vi.advanceTimersByTimeAsync(500);
    const second = outcome(publisher.publish(event(2)));
    await vi.advanceTimersByTimeAsync(499);
    expect(calls).toEqual([["1"]]);
    await vi.advanceTimersByTimeAsync(1);
    expect(await first).toBe("unknown DEADLINE_EXCEEDED");
    expect(await second).toBe("2");
  });

  test("cancels events by their signal, and reports which were never sent", async () => {
    const { promise, resolve } = Promise.withResolvers<Result[]>();
    const { publisher, calls } = createTestPublisher((ids, call) =>
      call === 1 ? promise : accept(ids, call),
    );
    const controller = new AbortController();
    const { signal } = controller;
    const sent = outcome(publisher.publish(event(1), { signal }));
    await expect.poll(() => calls).toHaveLength(1);
    const waiting = outcome(publisher.publish(event(2), { signal }));
    const other = outcome(publisher.publish(event(3)));
    controller.abort();
    expect(await sent).toBe("unknown CANCELLED");
    expect(await waiting).toBe("refused CANCELLED");
    expect(await outcome(publisher.publish(event(4), { signal }))).toBe("refused CANCELLED");
    resolve(["receipt"]);
    expect(await other).toBe("3");
    expect(calls).toEqual([["1"], ["3"]]);
  });

  test("cancels a large buffer synchronously", { tags: "slow" }, async () => {
    const controller = new AbortController();
    const { publisher } = createTestPublisher(hang, {
      signal: controller.signal,
      bufferEvents: 1e6,
      onRefused: () => {},
    });
    for (const id of numbers(15_000)) void publisher.publish(event(id));
    controller.abort();
    expect(publisher.buffered.events).toBe(0);
  });

  test("does not count time during which the process was suspended", async () => {
    vi.useFakeTimers();
    const { promise, resolve } = Promise.withResolvers<Result[]>();
    const { publisher } = createTestPublisher(() => promise, { timeoutMs: 1_000 });
    const receipt = outcome(publisher.publish(event(1)));
    // The clock jumps while no timer runs.
    const now = performance.now.bind(performance);
    const clock = vi.spyOn(performance, "now").mockImplementation(() => now() + 3_500);
    await vi.advanceTimersByTimeAsync(1_500);
    clock.mockRestore();
    resolve(["receipt"]);
    expect(await receipt).toBe("1");
  });

  test("cancels everything when the publisher's signal aborts, and leaves no timer", async () => {
    vi.useFakeTimers();
    const controller = new AbortController();
    const { publisher } = createTestPublisher((ids) => ids.map(() => UNAVAILABLE), {
      signal: controller.signal,
    });
    const receipts = outcomes(numbers(3).map((id) => publisher.publish(event(id))));
    await vi.advanceTimersByTimeAsync(7);
    controller.abort();
    expect(await receipts).toEqual(numbers(3).map(() => "refused CANCELLED"));
    expect(await outcome(publisher.publish(event(9)))).toBe("refused CANCELLED");
    await Promise.all([publisher.flush(), publisher.ready(), publisher.close()]);
    expect(vi.getTimerCount()).toBe(0);
  });
});

describe("close and flush", () => {
  test("close settles every event and rejects new ones", async () => {
    let receipt: Promise<string> | undefined;
    let publisher: Publisher | undefined;
    {
      await using own = createTestPublisher(accept, { lingerMs: 60_000 }).publisher;
      publisher = own;
      receipt = outcome(own.publish(event(1)));
    }
    expect(publisher.buffered.events).toBe(0);
    expect(await receipt).toBe("1");
    expect(await outcome(publisher.publish(event(2)))).toBe("refused CLOSED");
    await publisher.close();
  });

  test("flush waits for earlier events, but not for later ones", async () => {
    const { promise, resolve } = Promise.withResolvers<Result[]>();
    const { publisher } = createTestPublisher((ids) => (ids.includes("late") ? promise : accept(ids, 0)), {
      lingerMs: 0,
    });
    const early = publisher.publish(event("early", { subject: "1" }));
    const flushed = publisher.flush();
    const late = publisher.publish(event("late", { subject: "2" }));
    await flushed;
    expect((await early).name).toBe("early");
    expect(publisher.buffered.events).toBe(1);
    resolve(["receipt"]);
    await late;
  });
});

describe("errors", () => {
  test("reports every rejection with the event and the server's error", async () => {
    const refused: PublishError[] = [];
    const { publisher } = createTestPublisher((ids) => ids.map((id) => (id === "1" ? INVALID : "receipt")), {
      onRefused: (error) => refused.push(error),
    });
    const sent = event(1, { data: "grün" });
    for (const each of [event(0), sent, event(2)]) void publisher.publish(each);
    await publisher.close();
    void publisher.publish(event(3));
    await new Promise((resolve) => setTimeout(resolve));
    expect(refused.map(({ reason }) => reason)).toEqual(["INVALID_ATTRIBUTES", "CLOSED"]);
    expect(refused[0]).toMatchObject({ name: "PublishError", outcome: "refused", event: sent });
    expect(refused[0]?.answer).toMatchObject({
      code: Code.InvalidArgument,
      message: "it is INVALID_ATTRIBUTES",
    });
    expect(refused[0]?.message).toBe('Event "1" from "/s" was not published: it is INVALID_ATTRIBUTES');
  });

  test("rejects lone surrogates instead of turning two ids into one", async () => {
    const { publisher, calls } = createTestPublisher(accept);
    const broken = ["id", "source", "type"].map((name) => Object.assign(event(1), { [name]: "\ud800" }));
    const attribute = event(1);
    attribute.attributes["subject"] = {
      ...attribute.attributes["time"]!,
      attr: { case: "ceString", value: "\udfff" },
    };
    const data = Object.assign(event(1), { data: { case: "textData", value: "a\ud800b" } });
    for (const each of [...broken, attribute, data]) {
      await expect(publisher.publish(each)).rejects.toMatchObject({
        outcome: "refused",
        reason: "INVALID_ATTRIBUTES",
        message: expect.stringContaining("lone surrogate") as string,
      });
    }
    expect(calls).toEqual([]);
  });

  test("rejects an event that cannot be encoded without affecting the others", async () => {
    const broken = create(CloudEventSchema, {
      id: "1",
      attributes: { a: { attr: { case: "ceInteger", value: 0.5 } } },
    });
    const { publisher, calls } = createTestPublisher(accept);
    expect(await outcomes([publisher.publish(broken), publisher.publish(event(2))])).toEqual([
      "refused INVALID_ATTRIBUTES",
      "2",
    ]);
    expect(calls).toEqual([["2"]]);
  });
});

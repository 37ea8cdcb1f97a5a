import { Code, ConnectError } from "@connectrpc/connect";
import * as fc from "fast-check";
import { afterEach, describe, expect, test, vi } from "vitest";
import {
  accept,
  type Responder,
  event,
  failure,
  failureWithRetry,
  INVALID,
  numbers,
  outcome,
  outcomes,
  createTestPublisher,
  status,
  UNAVAILABLE,
  UNKNOWN,
  type Result,
} from "../testing/publisher.ts";

afterEach(() => vi.useRealTimers());

describe("publisher retries", () => {
  test("retries transient failures, and holds back only later events with the same key", async () => {
    let isDown = true;
    const { publisher, log, calls } = createTestPublisher((ids) =>
      ids.map((id) => (id.startsWith("a") && id !== "a0" && isDown ? UNAVAILABLE : "receipt")),
    );
    const publish = (id: string): Promise<string> =>
      outcome(publisher.publish(event(id, { subject: id[0]! })));
    const first = ["a0", "b0", "a1", "a2", "b1"].map(publish);
    await expect.poll(() => log).toEqual(["a0", "b0", "b1"]);
    const second = ["a3", "b2"].map(publish);
    await expect.poll(() => log).toContain("b2");
    // a3 may share a batch with the retried events, but never overtakes them.
    expect(calls.filter((ids) => ids.includes("a3") && !ids.includes("a1"))).toEqual([]);
    isDown = false;
    await Promise.all([...first, ...second]);
    expect(log.filter((id) => id.startsWith("a"))).toEqual(["a0", "a1", "a2", "a3"]);
  });

  test("names the last error when a signal or the timeout ends the retries", async () => {
    vi.useFakeTimers();
    const fails = (): never => {
      throw new ConnectError("bad gateway", Code.Unavailable);
    };
    const stop = new AbortController();
    const { signal } = stop;
    const messages = [
      createTestPublisher(fails).publisher.publish(event(1), { signal }),
      createTestPublisher(fails, { signal }).publisher.publish(event(2)),
      createTestPublisher(fails, { timeoutMs: 500 }).publisher.publish(event(3)),
    ].map((receipt) => receipt.catch(String));
    await vi.advanceTimersByTimeAsync(1_000);
    stop.abort();
    expect(await Promise.all(messages)).toEqual([
      expect.stringMatching(/the signal was aborted \(last error: .*bad gateway/),
      expect.stringMatching(/publisher's signal was aborted \(last error: .*bad gateway/),
      expect.stringMatching(/timed out after 500 ms \(last error: .*bad gateway/),
    ]);
  });

  test.each([
    ["a Weir error with a retry delay", failureWithRetry()],
    ["Weir's deadline", failure(Code.DeadlineExceeded, "DEADLINE_EXCEEDED")],
    ["a proxy error", new ConnectError("bad gateway", Code.Unavailable)],
    ["a network error", new TypeError("fetch failed")],
  ])("retries the whole call after %s", async (_, error) => {
    const { publisher, calls, log } = createTestPublisher((ids, call) => {
      if (call === 1) throw error;
      return accept(ids, call);
    });
    expect(await outcomes(numbers(3).map((id) => publisher.publish(event(id))))).toEqual(["0", "1", "2"]);
    expect(calls).toHaveLength(2);
    expect(log).toEqual(["0", "1", "2"]);
  });

  test.each([
    ["invalid attributes", INVALID, "refused INVALID_ATTRIBUTES"],
    ["its time", status(Code.OutOfRange, "TIME_OUT_OF_WINDOW"), "refused TIME_OUT_OF_WINDOW"],
    [
      "a problem that an operator must fix",
      status(Code.Unavailable, "PRODUCER_UNAVAILABLE"),
      "refused PRODUCER_UNAVAILABLE",
    ],
    ["a URL with a wrong path", status(Code.NotFound, "NOT_FOUND"), "refused NOT_FOUND"],
    ["an internal server error", status(Code.Internal, "INTERNAL"), "unknown INTERNAL"],
  ])("does not retry an event rejected for %s, and continues with its key", async (_, result, expected) => {
    const { publisher, calls, log } = createTestPublisher((ids) =>
      ids.map((id) => (id === "1" ? result : "receipt")),
    );
    const receipts = numbers(3).map((id) => publisher.publish(event(id)));
    expect(await outcomes(receipts)).toEqual(["0", expected, "2"]);
    expect(calls).toHaveLength(1);
    expect(log).toEqual(["0", "2"]);
  });

  test.each([Code.Unauthenticated, Code.PermissionDenied, Code.Unimplemented])(
    "does not retry a call rejected with code %i",
    async (code) => {
      const { publisher, calls } = createTestPublisher(() => {
        throw failure(code, "SCOPE_MISSING");
      });
      expect(await outcome(publisher.publish(event(1)))).toBe("refused SCOPE_MISSING");
      expect(calls).toHaveLength(1);
    },
  );

  test("retries after an expired token only if each call gets a fresh token", async () => {
    const expired = failure(Code.Unauthenticated, "TOKEN_EXPIRED");
    const respond: Responder = (ids, call) => {
      if (call < 3) throw expired;
      return accept(ids, call);
    };
    const fresh = createTestPublisher(respond, {}, true);
    expect(await outcomes(numbers(3).map((id) => fresh.publisher.publish(event(id))))).toEqual([
      "0",
      "1",
      "2",
    ]);
    const fixed = createTestPublisher(respond, {}, false);
    expect(await outcome(fixed.publisher.publish(event(1)))).toBe("refused TOKEN_EXPIRED");
    expect(fixed.calls).toHaveLength(1);
  });

  test("backs off for at least the server's delay, with one call at a time", async () => {
    vi.useFakeTimers();
    const times: number[] = [];
    const { publisher } = createTestPublisher(
      () => {
        times.push(Date.now());
        throw failureWithRetry(1_000);
      },
      { batchEvents: 1, timeoutMs: 30_000 },
    );
    const receipts = numbers(10).map((id) => publisher.publish(event(id, { subject: String(id) })));
    const settled = outcomes(receipts);
    await vi.advanceTimersByTimeAsync(31_000);
    expect(await settled).toEqual(numbers(10).map(() => "refused PRODUCER_UNAVAILABLE"));
    // Four calls at first, then one after each pause of at least a second.
    const pauses = times.slice(4).map((time, index) => time - times[index + 3]!);
    expect(Math.min(...pauses)).toBeGreaterThanOrEqual(1_000);
    expect(times.length).toBeLessThanOrEqual(4 + 30);
    expect(Math.max(...pauses)).toBeLessThanOrEqual(6_000);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(vi.getTimerCount()).toBe(0);
  });

  test(
    "keeps the order per key and matches receipts to events, for any responses",
    { tags: "slow" },
    async () => {
      vi.useFakeTimers();
      const result = fc.constantFrom<Result | "call">(
        "receipt",
        "receipt",
        UNAVAILABLE,
        UNKNOWN,
        INVALID,
        "call",
      );
      await fc.assert(
        fc.property(
          fc.array(fc.nat(3), { maxLength: 60 }),
          fc.array(result, { maxLength: 80 }),
          async (keys, script) => {
            const remaining = [...script];
            const { publisher, log } = createTestPublisher(
              (ids) => {
                // Like the server: once an event fails transiently, later events with its key in the batch fail too.
                const blocked = new Set<string>();
                const eventResults = ids.map((id): Result => {
                  const next = remaining.shift() ?? "receipt";
                  if (next === "call") throw failureWithRetry();
                  const key = id.split(":")[0]!;
                  if (blocked.has(key)) return UNAVAILABLE;
                  if (next === UNAVAILABLE || next === UNKNOWN) blocked.add(key);
                  return next;
                });
                return eventResults;
              },
              { batchEvents: 5 },
            );
            const receipts = keys.map((key, index) =>
              outcome(
                publisher.publish(event(`${key}:${index}`, { extensions: { partitionkey: `k${key}` } })),
              ),
            );
            const closing = publisher.close();
            await vi.advanceTimersByTimeAsync(120_000);
            await closing;
            const results = await Promise.all(receipts);
            for (const [index, key] of keys.entries()) {
              expect([
                `${key}:${index}`,
                "refused INVALID_ATTRIBUTES",
                "unknown INVALID_ATTRIBUTES",
              ]).toContain(results[index]);
            }
            for (const key of numbers(4)) {
              const ofKey = log.filter((id) => id.startsWith(`${key}:`));
              expect(ofKey).toEqual(ofKey.toSorted((a, b) => Number(a.slice(2)) - Number(b.slice(2))));
            }
            expect(new Set(log).size).toBe(log.length);
            expect(publisher.buffered).toEqual({ events: 0, bytes: 0 });
          },
        ),
        { numRuns: 200 },
      );
    },
  );
});

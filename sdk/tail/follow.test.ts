import { create } from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  createClient,
  createRouterTransport,
  type HandlerContext,
} from "@connectrpc/connect";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { createTail, type Tail, type TailOptions } from "./follow.ts";
import {
  OnLag,
  type TailEventsRequest,
  type TailEventsResponse,
  TailEventsResponseSchema,
  TailService,
} from "../gen/weir/v1/tail_pb.ts";
import { failure, failureWithRetry } from "../testing/publisher.ts";
import { TailError } from "./tail-error.ts";

// A scripted transport lets these tests end a stream in every possible way. test/sdk/ and test/cli/ use a real server.

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const opened = (cursor = "c0"): TailEventsResponse =>
  create(TailEventsResponseSchema, { message: { case: "opened", value: { cursor } } });
const heartbeat = (cursor: string): TailEventsResponse =>
  create(TailEventsResponseSchema, { message: { case: "heartbeat", value: { cursor } } });
/** A batch of events at positions written as "partition.offset". */
function batch(cursor: string, ...positions: readonly string[]): TailEventsResponse {
  const events = positions.map((position) => {
    const [partition, offset] = position.split(".");
    return {
      name: position,
      position: { topic: "t", partition: Number(partition), offset: BigInt(offset!) },
    };
  });
  return create(TailEventsResponseSchema, { message: { case: "batch", value: { events, cursor } } });
}

/** The messages of a stream, optionally followed by an error. Without an error it stays open and silent. */
type Script = readonly (TailEventsResponse | Error)[];

interface TestTail {
  readonly tail: Tail;
  /** The request of each stream. */
  readonly requests: TailEventsRequest[];
  /** How many messages were taken from the streams. */
  readonly sent: () => number;
  /** What onOpen and onLost reported. */
  readonly reported: string[];
}

/** A tail whose streams follow the scripts in order. Any further stream stays silent. */
function createTestTail(
  scripts: readonly Script[],
  options: TailOptions = {},
  hasFreshTokens = false,
): TestTail {
  const requests: TailEventsRequest[] = [];
  const reported: string[] = [];
  let sent = 0;
  const transport = createRouterTransport(({ rpc }) => {
    rpc(TailService.method.tailEvents, async function* (request, { signal }: HandlerContext) {
      requests.push(request);
      for (const step of scripts[requests.length - 1] ?? [opened()]) {
        if (step instanceof Error) throw step;
        sent += 1;
        yield step;
      }
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    });
  });
  const service = createClient(TailService, transport);
  const tail = createTail(
    service,
    {
      onOpen: () => reported.push("open"),
      onLost: ({ reason, message }) => reported.push(reason ?? message),
      ...options,
    },
    hasFreshTokens,
  );
  return { tail, requests, reported, sent: () => sent };
}

/** Reads `count` events while advancing the fake clock. */
async function read(tail: Tail, count: number): Promise<readonly string[]> {
  const names: string[] = [];
  const reading = (async () => {
    for await (const { name } of tail) if (names.push(name) === count) break;
  })();
  return await whileTimePasses(reading).then(() => names);
}

async function whileTimePasses<T>(promise: Promise<T>): Promise<T> {
  let isOver = false;
  const settled = promise.finally(() => (isOver = true));
  settled.catch(() => undefined);
  while (!isOver) await vi.advanceTimersByTimeAsync(50);
  return await settled;
}

const broken = new ConnectError("the connection broke", Code.Unavailable);

describe("a tail", () => {
  test("reports that storing is behind, until a heartbeat or a new stream says otherwise", async () => {
    const behind = create(TailEventsResponseSchema, {
      message: { case: "heartbeat", value: { cursor: "c0", storingBehind: true } },
    });
    const reports: boolean[] = [];
    const { tail } = createTestTail(
      [
        [opened(), heartbeat("c0"), behind, batch("c1", "0.1"), broken],
        [opened("c1"), behind, heartbeat("c1"), heartbeat("c1"), behind, broken],
        [opened("c1"), batch("c2", "0.2")],
      ],
      { onStoringBehind: (isBehind) => reports.push(isBehind) },
    );
    await read(tail, 2);
    expect(reports).toEqual([true, true, false, true, false]);
  });

  test("sends its options, and allows gaps only if onGap is set", async () => {
    const fromTime = new Date(1_500);
    const one = createTestTail([[batch("c1", "0.1")]], {
      filter: "type = a",
      fromTime,
      withData: true,
      heartbeatMs: 2_500,
    });
    await read(one.tail, 1);
    expect(one.requests).toMatchObject([
      {
        filter: "type = a",
        start: { case: "fromTime", value: { seconds: 1n, nanos: 500_000_000 } },
        withData: true,
        onLag: OnLag.CATCH_UP,
        heartbeatInterval: { seconds: 2n, nanos: 500_000_000 },
      },
    ]);
    const gaps: bigint[] = [];
    const gap = create(TailEventsResponseSchema, {
      message: { case: "gap", value: { missed: 7n, cursor: "c9", reason: "LAG", fromCursor: "c1" } },
    });
    const other = createTestTail([[opened(), gap, batch("c2", "0.1")]], {
      last: 5,
      onGap: ({ missed }) => gaps.push(missed),
    });
    await read(other.tail, 1);
    expect(other.requests).toMatchObject([{ start: { case: "last", value: 5 }, onLag: OnLag.SKIP }]);
    expect(gaps).toEqual([7n]);
  });

  test("has a cursor after each event, also within a message", async () => {
    const { tail } = createTestTail([
      [opened(), batch("c1", "0.5", "2.1", "0.6", "1.9"), heartbeat("c2"), batch("c3", "0.7")],
    ]);
    expect(tail.cursor).toBeUndefined();
    const cursors: (string | undefined)[] = [];
    for await (const _ of tail) if (cursors.push(tail.cursor) === 5) break;
    expect(cursors).toEqual(["c0~0.5", "c0~0.5~2.1", "c0~0.6~2.1", "c1", "c3"]);
  });

  test("resumes from its cursor after a broken stream, and in a later loop", async () => {
    const { tail, requests, reported } = createTestTail([
      [opened(), batch("c1", "0.1", "0.2"), broken],
      [broken],
      [opened("c1"), batch("c2", "0.3", "0.4", "0.5")],
      [opened("c1~0.4"), batch("c2", "0.5")],
    ]);
    expect(await read(tail, 4)).toEqual(["0.1", "0.2", "0.3", "0.4"]);
    expect(reported).toEqual(["open", "the connection broke", "the connection broke", "open"]);
    expect(await read(tail, 1)).toEqual(["0.5"]);
    expect(requests.map(({ start }) => start.value)).toEqual([undefined, "c1", "c1", "c1~0.4"]);
  });

  test("does not read ahead of the loop", async () => {
    const many = Array.from({ length: 100 }, (_, index) => batch(`c${index}`, `0.${index}`));
    const { tail, sent } = createTestTail([[opened(), ...many]]);
    for await (const { name } of tail) {
      await vi.advanceTimersByTimeAsync(120_000);
      expect(sent()).toBeLessThanOrEqual(Number(name.slice(2)) + 3);
      if (name === "0.20") break;
    }
  });

  test("reconnects if even heartbeats stop", async () => {
    const { tail, reported, requests } = createTestTail(
      [[opened("c1")], [opened("c1"), batch("c2", "0.1")]],
      {
        heartbeatMs: 5_000,
      },
    );
    const began = Date.now();
    expect(await read(tail, 1)).toEqual(["0.1"]);
    expect(Date.now() - began).toBeGreaterThanOrEqual(12_000);
    expect(Date.now() - began).toBeLessThan(13_000);
    expect(reported).toEqual(["open", "The server stopped sending heartbeats.", "open"]);
    expect(requests).toHaveLength(2);
  });

  test("backs off for at least the server's delay, and resets the backoff after progress", async () => {
    const times: number[] = [];
    const fails = Array.from({ length: 12 }, () => [broken]);
    const { tail } = createTestTail(
      [...fails, [opened(), heartbeat("c1"), broken], [failureWithRetry(60_000)], [batch("c", "0.1")]],
      {
        onLost: () => times.push(Date.now()),
      },
    );
    await read(tail, 1);
    const waits = times.map((time, index) => (times[index + 1] ?? Date.now()) - time);
    expect(Math.max(...waits.slice(0, 13))).toBeLessThanOrEqual(5_050);
    expect(Math.max(...waits.slice(5, 12))).toBeGreaterThan(500);
    // The heartbeat resets the backoff.
    expect(waits[12]).toBeLessThanOrEqual(150);
    expect(waits[13]).toBeGreaterThanOrEqual(60_000);
  });

  test("does not retry immediately if the retry delay exceeds the timer maximum", async () => {
    const { tail, requests } = createTestTail([[failureWithRetry(2 ** 31)]]);
    const iterator = tail[Symbol.asyncIterator]();
    const waiting = iterator.next();
    await vi.advanceTimersByTimeAsync(60_000);
    expect(requests).toHaveLength(1);
    await Promise.all([waiting, iterator.return?.()]);
  });

  test("does not report a stream that reached its maximum lifetime", async () => {
    const due = failure(Code.DeadlineExceeded, "DEADLINE_EXCEEDED");
    const { tail, reported } = createTestTail([
      [opened(), heartbeat("c1"), due],
      [opened(), batch("c2", "0.1")],
    ]);
    await read(tail, 1);
    expect(reported).toEqual(["open", "open"]);
  });

  test.each([
    [failure(Code.InvalidArgument, "INVALID_FILTER"), "INVALID_FILTER"],
    [failure(Code.PermissionDenied, "SCOPE_MISSING"), "SCOPE_MISSING"],
    [failure(Code.DeadlineExceeded, "QUERY_TIMEOUT"), "QUERY_TIMEOUT"],
    [failure(Code.Unauthenticated, "TOKEN_EXPIRED"), "TOKEN_EXPIRED"],
    [new ConnectError("no such page", Code.Unimplemented), undefined],
  ])("throws if a retry would not help: %s", async (error, reason) => {
    const { tail, requests } = createTestTail([[error]]);
    const thrown = await read(tail, 1).catch((cause: unknown) => cause);
    expect(thrown).toBeInstanceOf(TailError);
    expect(thrown).toMatchObject({ reason, oldestCursor: undefined });
    expect(requests).toHaveLength(1);
  });

  const queryTimeout = failure(Code.DeadlineExceeded, "QUERY_TIMEOUT");
  const proxy404 = new ConnectError("no such page", Code.Unimplemented);

  test("retries a query timeout and a proxy's 404 once it has opened", async () => {
    const { tail } = createTestTail([[opened(), queryTimeout], [proxy404], [opened(), batch("c1", "0.1")]]);
    expect(await read(tail, 1)).toEqual(["0.1"]);
  });

  test("retries a query timeout when it starts from a cursor, but not a wrong URL", async () => {
    const { tail } = createTestTail([[queryTimeout], [opened(), batch("c2", "0.1")]], { cursor: "c1" });
    expect(await read(tail, 1)).toEqual(["0.1"]);
    await expect(read(createTestTail([[proxy404]], { cursor: "c1" }).tail, 1)).rejects.toThrow(
      "no such page",
    );
  });

  test("reports the oldest valid cursor if its own has expired", async () => {
    const { tail } = createTestTail([[failure(Code.OutOfRange, "CURSOR_EXPIRED", { oldest_cursor: "c7" })]], {
      cursor: "c1",
    });
    await expect(read(tail, 1)).rejects.toMatchObject({ reason: "CURSOR_EXPIRED", oldestCursor: "c7" });
  });

  test("reconnects with a fresh token after one expires", async () => {
    const expired = failure(Code.Unauthenticated, "TOKEN_EXPIRED");
    const { tail } = createTestTail([[expired], [opened(), batch("c1", "0.1")]], {}, true);
    expect(await read(tail, 1)).toEqual(["0.1"]);
  });

  test("throws after five minutes of nothing but expired tokens", async () => {
    const expired = Array.from({ length: 1_000 }, () => [failure(Code.Unauthenticated, "TOKEN_EXPIRED")]);
    const { tail } = createTestTail([[opened(), batch("c1", "0.1"), broken], ...expired], {}, true);
    const startedAt = performance.now();
    await expect(read(tail, 2)).rejects.toMatchObject({ name: "TailError", reason: "TOKEN_EXPIRED" });
    expect(performance.now() - startedAt).toBeGreaterThan(300_000);
  });

  test.each([
    ["before the loop", 0, []],
    ["while it waits for an event", 100, [[opened()]]],
    ["while it waits to retry", 100, [[failureWithRetry(60_000)]]],
  ])("ends without an error when its signal aborts %s", async (_, afterMs, scripts) => {
    const stop = new AbortController();
    const { tail, requests } = createTestTail(scripts, { signal: stop.signal });
    if (afterMs === 0) stop.abort();
    else setTimeout(() => stop.abort(), afterMs);
    const began = Date.now();
    expect(await read(tail, 1)).toEqual([]);
    expect(Date.now() - began).toBeLessThanOrEqual(afterMs + 50);
    expect(requests).toHaveLength(scripts.length);
  });

  test.each([
    ["for an event", [[opened()]]],
    ["to retry", [[failureWithRetry(60_000)]]],
  ])("can be closed through its iterator while it waits %s, and resumed later", async (_, scripts) => {
    const { tail, requests } = createTestTail([...scripts, [opened(), batch("c1", "0.1")]]);
    const iterator = tail[Symbol.asyncIterator]();
    const waiting = iterator.next();
    await vi.advanceTimersByTimeAsync(100);
    const left = iterator.return?.();
    await vi.advanceTimersByTimeAsync(0);
    expect(await Promise.all([waiting, left])).toMatchObject([{ done: true }, { done: true }]);
    expect(vi.getTimerCount()).toBe(0);
    expect(await read(tail, 1)).toEqual(["0.1"]);
    expect(requests).toHaveLength(2);
  });

  test("yields nothing after its signal aborts, and keeps the cursor of the last event", async () => {
    const stop = new AbortController();
    const { tail } = createTestTail([[opened(), batch("c1", "0.1", "0.2", "0.3")]], { signal: stop.signal });
    const names: string[] = [];
    for await (const { name } of tail) if (names.push(name) === 2) stop.abort();
    expect([names, tail.cursor]).toEqual([["0.1", "0.2"], "c0~0.2"]);
  });

  test("rejects two starting points, and an invalid date", () => {
    expect(() => createTestTail([], { last: 1, fromTime: new Date() })).toThrow(TypeError);
    expect(() => createTestTail([], { fromTime: new Date("soon") })).toThrow(TypeError);
    expect(() => createTestTail([], { fromTime: "2026-01-31" as never })).toThrow(
      "fromTime must be a valid Date",
    );
  });
});

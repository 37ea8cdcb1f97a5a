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

// The transport stands in for network and server, so that every end can be had. test/sdk/tail.test.ts has the real ones.

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const opened = (cursor = "c0"): TailEventsResponse =>
  create(TailEventsResponseSchema, { message: { case: "opened", value: { cursor } } });
const heartbeat = (cursor: string): TailEventsResponse =>
  create(TailEventsResponseSchema, { message: { case: "heartbeat", value: { cursor } } });
/** Events by their places, such as "1.17". */
function batch(cursor: string, ...places: readonly string[]): TailEventsResponse {
  const events = places.map((place) => {
    const [partition, offset] = place.split(".");
    return { name: place, position: { topic: "t", partition: Number(partition), offset: BigInt(offset!) } };
  });
  return create(TailEventsResponseSchema, { message: { case: "batch", value: { events, cursor } } });
}

/** What a stream does: its messages, and then its error; without one it stays open and silent. */
type Script = readonly (TailEventsResponse | Error)[];

interface Rig {
  readonly tail: Tail;
  /** What each stream was asked for. */
  readonly requests: TailEventsRequest[];
  /** How many messages were taken from the streams. */
  readonly sent: () => number;
  /** What the callbacks were told. */
  readonly told: string[];
}

/** A tail whose streams do what they are told, one after the other; after the last there is silence. */
function rig(scripts: readonly Script[], options: TailOptions = {}, hasFreshTokens = false): Rig {
  const requests: TailEventsRequest[] = [];
  const told: string[] = [];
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
      onOpen: () => told.push("open"),
      onLost: ({ reason, message }) => told.push(reason ?? message),
      ...options,
    },
    hasFreshTokens,
  );
  return { tail, requests, told, sent: () => sent };
}

/** Reads so many events, while time passes by itself. */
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
  test("asks for what it was told to, and for gaps only where somebody hears of them", async () => {
    const fromTime = new Date(1_500);
    const one = rig([[batch("c1", "0.1")]], {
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
    const other = rig([[opened(), gap, batch("c2", "0.1")]], {
      last: 5,
      onGap: ({ missed }) => gaps.push(missed),
    });
    await read(other.tail, 1);
    expect(other.requests).toMatchObject([{ start: { case: "last", value: 5 }, onLag: OnLag.SKIP }]);
    expect(gaps).toEqual([7n]);
  });

  test("has a cursor after each event, also within a message", async () => {
    const { tail } = rig([
      [opened(), batch("c1", "0.5", "2.1", "0.6", "1.9"), heartbeat("c2"), batch("c3", "0.7")],
    ]);
    expect(tail.cursor).toBeUndefined();
    const cursors: (string | undefined)[] = [];
    for await (const _ of tail) if (cursors.push(tail.cursor) === 5) break;
    expect(cursors).toEqual(["c0~0.5", "c0~0.5~2.1", "c0~0.6~2.1", "c1", "c3"]);
  });

  test("goes on with its cursor where a stream breaks off, and where another loop was left", async () => {
    const { tail, requests, told } = rig([
      [opened(), batch("c1", "0.1", "0.2"), broken],
      [broken],
      [opened("c1"), batch("c2", "0.3", "0.4", "0.5")],
      [opened("c1~0.4"), batch("c2", "0.5")],
    ]);
    expect(await read(tail, 4)).toEqual(["0.1", "0.2", "0.3", "0.4"]);
    expect(told).toEqual(["open", "the connection broke", "the connection broke", "open"]);
    expect(await read(tail, 1)).toEqual(["0.5"]);
    expect(requests.map(({ start }) => start.value)).toEqual([undefined, "c1", "c1", "c1~0.4"]);
  });

  test("takes no message before the loop comes to it", async () => {
    const many = Array.from({ length: 100 }, (_, index) => batch(`c${index}`, `0.${index}`));
    const { tail, sent } = rig([[opened(), ...many]]);
    for await (const { name } of tail) {
      await vi.advanceTimersByTimeAsync(120_000);
      expect(sent()).toBeLessThanOrEqual(Number(name.slice(2)) + 3);
      if (name === "0.20") break;
    }
  });

  test("takes a connection for lost on which there is not even a heartbeat", async () => {
    const { tail, told, requests } = rig([[opened("c1")], [opened("c1"), batch("c2", "0.1")]], {
      heartbeatMs: 5_000,
    });
    const began = Date.now();
    expect(await read(tail, 1)).toEqual(["0.1"]);
    expect(Date.now() - began).toBeGreaterThanOrEqual(12_000);
    expect(Date.now() - began).toBeLessThan(13_000);
    expect(told).toEqual(["open", "Nothing was heard from the server, not even a heartbeat.", "open"]);
    expect(requests).toHaveLength(2);
  });

  test("waits longer from failure to failure, never less than the server asks for, and anew after progress", async () => {
    const times: number[] = [];
    const fails = Array.from({ length: 12 }, () => [broken]);
    const { tail } = rig(
      [...fails, [opened(), heartbeat("c1"), broken], [failureWithRetry(60_000)], [batch("c", "0.1")]],
      {
        onLost: () => times.push(Date.now()),
      },
    );
    await read(tail, 1);
    const waits = times.map((time, index) => (times[index + 1] ?? Date.now()) - time);
    expect(Math.max(...waits.slice(0, 13))).toBeLessThanOrEqual(5_050);
    expect(Math.max(...waits.slice(5, 12))).toBeGreaterThan(500);
    // After the heartbeat it is tried soon.
    expect(waits[12]).toBeLessThanOrEqual(150);
    expect(waits[13]).toBeGreaterThanOrEqual(60_000);
  });

  test("does not try at once where it is told to wait for longer than timers can", async () => {
    const { tail, requests } = rig([[failureWithRetry(2 ** 31)]]);
    const iterator = tail[Symbol.asyncIterator]();
    const waiting = iterator.next();
    await vi.advanceTimersByTimeAsync(60_000);
    expect(requests).toHaveLength(1);
    await Promise.all([waiting, iterator.return?.()]);
  });

  test("tells nobody of a stream that had its time", async () => {
    const due = failure(Code.DeadlineExceeded, "DEADLINE_EXCEEDED");
    const { tail, told } = rig([
      [opened(), heartbeat("c1"), due],
      [opened(), batch("c2", "0.1")],
    ]);
    await read(tail, 1);
    expect(told).toEqual(["open", "open"]);
  });

  test.each([
    [failure(Code.InvalidArgument, "INVALID_FILTER"), "INVALID_FILTER"],
    [failure(Code.PermissionDenied, "SCOPE_MISSING"), "SCOPE_MISSING"],
    [failure(Code.DeadlineExceeded, "QUERY_TIMEOUT"), "QUERY_TIMEOUT"],
    [failure(Code.Unauthenticated, "TOKEN_EXPIRED"), "TOKEN_EXPIRED"],
    [new ConnectError("no such page", Code.Unimplemented), undefined],
  ])("ends with what trying again does not help: %s", async (error, reason) => {
    const { tail, requests } = rig([[error]]);
    const thrown = await read(tail, 1).catch((cause: unknown) => cause);
    expect(thrown).toBeInstanceOf(TailError);
    expect(thrown).toMatchObject({ reason, oldestCursor: undefined });
    expect(requests).toHaveLength(1);
  });

  test("says which cursor works where its own is too old", async () => {
    const { tail } = rig([[failure(Code.OutOfRange, "CURSOR_EXPIRED", { oldest_cursor: "c7" })]], {
      cursor: "c1",
    });
    await expect(read(tail, 1)).rejects.toMatchObject({ reason: "CURSOR_EXPIRED", oldestCursor: "c7" });
  });

  test("goes on with a fresh token where one has expired", async () => {
    const expired = failure(Code.Unauthenticated, "TOKEN_EXPIRED");
    const { tail } = rig([[expired], [opened(), batch("c1", "0.1")]], {}, true);
    expect(await read(tail, 1)).toEqual(["0.1"]);
  });

  test("ends where the fresh tokens have expired as well, for five minutes", async () => {
    const expired = Array.from({ length: 1_000 }, () => [failure(Code.Unauthenticated, "TOKEN_EXPIRED")]);
    const { tail } = rig([[opened(), batch("c1", "0.1"), broken], ...expired], {}, true);
    const startedAt = performance.now();
    await expect(read(tail, 2)).rejects.toMatchObject({ name: "TailError", reason: "TOKEN_EXPIRED" });
    expect(performance.now() - startedAt).toBeGreaterThan(300_000);
  });

  test.each([
    ["before the loop", 0, []],
    ["while it waits for an event", 100, [[opened()]]],
    ["while it waits to try again", 100, [[failureWithRetry(60_000)]]],
  ])("ends without an error when its signal is raised %s", async (_, afterMs, scripts) => {
    const stop = new AbortController();
    const { tail, requests } = rig(scripts, { signal: stop.signal });
    if (afterMs === 0) stop.abort();
    else setTimeout(() => stop.abort(), afterMs);
    const began = Date.now();
    expect(await read(tail, 1)).toEqual([]);
    expect(Date.now() - began).toBeLessThanOrEqual(afterMs + 50);
    expect(requests).toHaveLength(scripts.length);
  });

  test.each([
    ["for an event", [[opened()]]],
    ["to try again", [[failureWithRetry(60_000)]]],
  ])("can be left through its iterator while it waits %s, and goes on later", async (_, scripts) => {
    const { tail, requests } = rig([...scripts, [opened(), batch("c1", "0.1")]]);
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

  test("hands out nothing more once its signal is raised, and its cursor is where the loop was", async () => {
    const stop = new AbortController();
    const { tail } = rig([[opened(), batch("c1", "0.1", "0.2", "0.3")]], { signal: stop.signal });
    const names: string[] = [];
    for await (const { name } of tail) if (names.push(name) === 2) stop.abort();
    expect([names, tail.cursor]).toEqual([["0.1", "0.2"], "c0~0.2"]);
  });

  test("refuses two beginnings, and a time that is none", () => {
    expect(() => rig([], { last: 1, fromTime: new Date() })).toThrow(TypeError);
    expect(() => rig([], { fromTime: new Date("soon") })).toThrow(TypeError);
  });
});

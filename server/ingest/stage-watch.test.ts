import { describe, expect, test } from "vitest";

import { type LogOffsets } from "#core/tail/cursor.ts";
import { type Follower } from "#postgres/log/progress.ts";
import { createStageWatch, type RecordPosition } from "./stage-watch.ts";

/** A watch whose progress the test controls, with a record of its lookups. */
function openWatch(
  lookUp: (positions: readonly RecordPosition[]) => Promise<readonly (string | undefined)[]> = stored,
) {
  const followers = new Set<Follower>();
  const lookups: (readonly RecordPosition[])[] = [];
  const stop = new AbortController();
  const watch = createStageWatch<string>({
    progress: {
      follow(follower) {
        followers.add(follower);
        return { [Symbol.dispose]: () => void followers.delete(follower) };
      },
    },
    lookUp(positions) {
      lookups.push(positions);
      return lookUp(positions);
    },
    capacity: 1_500,
    telemetry: { record: () => undefined },
    stopping: stop.signal,
  });
  return {
    watch,
    followers,
    lookups,
    stop,
    pass: (passed: LogOffsets): void =>
      followers.forEach((follower) => follower({ passed, began: new Map(), since: 0 })),
  };
}

const stored = (positions: readonly RecordPosition[]): Promise<string[]> =>
  Promise.resolve(positions.map(() => "stored"));
const position = (offset: number, partition = 0): RecordPosition => ({ partition, offset: BigInt(offset) });
const { signal } = new AbortController();
const LONG = { timeoutMs: 60_000, signal };

describe("a watched stage", () => {
  test("looks up all processed records together, across callers, and keeps the rest waiting", async () => {
    const { watch, lookups, pass } = openWatch();
    const waits = [0, 1, 2, 3].map((offset) => watch.wait([position(offset), position(offset, 1)], LONG));
    const single = watch.wait([position(7)], LONG);
    expect(watch.waiting).toBe(9);
    pass(new Map([[0, 4n]]));
    pass(
      new Map([
        [0, 7n],
        [1, 4n],
      ]),
    );
    await expect.poll(() => lookups).toHaveLength(1);
    expect(lookups[0]).toMatchObject([position(0), position(1), position(2), position(3)]);
    pass(
      new Map([
        [0, 7n],
        [1, 4n],
      ]),
    );
    expect(await Promise.all(waits)).toEqual(Array(4).fill(["stored", "stored"]));
    expect(lookups).toHaveLength(2);
    expect(watch.waiting).toBe(1);
    pass(new Map([[0, 8n]]));
    expect(await single).toEqual(["stored"]);
  });

  test("is not followed while nobody waits", async () => {
    const { watch, followers, pass } = openWatch();
    expect(followers.size).toBe(0);
    const wait = watch.wait([position(0)], LONG);
    expect(followers.size).toBe(1);
    pass(new Map([[0, 1n]]));
    await wait;
    expect(followers.size).toBe(0);
  });

  test("returns partial results at the deadline, and does not wait above its capacity", async () => {
    const { watch, followers, pass } = openWatch();
    const wait = watch.wait([position(0), position(5)], { timeoutMs: 50, signal });
    pass(new Map([[0, 1n]]));
    expect(await wait).toEqual(["stored", undefined]);
    expect([watch.waiting, followers.size]).toEqual([0, 0]);
    const many = Array.from({ length: 1_501 }, (_, offset) => position(offset));
    expect(await watch.wait(many, LONG)).toEqual(many.map(() => undefined));
  });

  test("splits a large lookup into chunks", async () => {
    const { watch, lookups, pass } = openWatch();
    const wait = watch.wait(
      Array.from({ length: 1_500 }, (_, offset) => position(offset)),
      LONG,
    );
    pass(new Map([[0, 1_500n]]));
    expect(await wait).toHaveLength(1_500);
    expect(lookups.map(({ length }) => length)).toEqual([1_000, 500]);
  });

  test("retries a failed lookup", async () => {
    let isUnavailable = true;
    const { watch, lookups, pass } = openWatch((positions) =>
      isUnavailable ? Promise.reject(new Error("unavailable")) : stored(positions),
    );
    const wait = watch.wait([position(0)], LONG);
    pass(new Map([[0, 1n]]));
    await expect.poll(() => lookups).toHaveLength(1);
    await Promise.resolve();
    isUnavailable = false;
    await expect
      .poll(() => {
        pass(new Map([[0, 1n]]));
        return watch.waiting;
      })
      .toBe(0);
    expect(await wait).toEqual(["stored"]);
  });

  test.each(["client", "server"] as const)("stops waiting when the %s aborts", async (which) => {
    const { watch, stop } = openWatch();
    const client = new AbortController();
    const wait = watch.wait([position(0)], { ...LONG, signal: client.signal });
    (which === "client" ? client : stop).abort();
    expect(await wait).toEqual([undefined]);
    expect(watch.waiting).toBe(0);
  });
});

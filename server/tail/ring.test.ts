import { describe, expect, test } from "vitest";

import { createRing } from "./ring.ts";
import { type Chunk } from "./chunk.ts";

const offsetsAt = (a: number, b = 0): ReadonlyMap<number, bigint> =>
  new Map([
    [0, BigInt(a)],
    [1, BigInt(b)],
  ]);
const chunk = (start: Chunk["start"], end: Chunk["end"], bytes = 10): Chunk => ({
  start,
  end,
  bytes,
  events: [],
  matching: () => [],
});

/** A ring of capacity 25 that starts at offsets 5 and 0, filled with chunks of size 10. */
function fill(...ends: (readonly [number, number])[]) {
  const ring = createRing(25);
  ring.begin(offsetsAt(5));
  for (const [a, b] of ends) ring.push(chunk(ring.end!, offsetsAt(a, b)));
  return ring;
}

describe("the ring", () => {
  test("evicts the oldest chunks but always keeps the newest", () => {
    const ring = fill([6, 0], [7, 0], [8, 0]);
    expect([0, 1, 2, 3].map((number) => ring.get(number)?.end)).toEqual([
      undefined,
      offsetsAt(7),
      offsetsAt(8),
      undefined,
    ]);
    expect([ring.bytes, ring.next, ring.end]).toEqual([20, 3, offsetsAt(8)]);
    ring.push(chunk(offsetsAt(8), offsetsAt(9), 1_000));
    expect([ring.get(2), ring.get(3)?.bytes, ring.bytes]).toEqual([undefined, 1_000, 1_000]);
    ring.push(chunk(offsetsAt(9), offsetsAt(10)));
    expect([ring.get(3), ring.bytes, ring.next]).toEqual([undefined, 10, 5]);
  });

  test("finds the chunk to continue from, unless it was evicted", () => {
    const ring = fill([6, 0], [6, 4]);
    expect(ring.numberFor(offsetsAt(4))).toBeUndefined();
    expect(ring.numberFor(offsetsAt(5))).toBe(0);
    expect(ring.numberFor(offsetsAt(6))).toBe(1);
    // Inside a chunk, or ahead in only one partition: use the last chunk whose start has been reached.
    expect(ring.numberFor(offsetsAt(6, 2))).toBe(1);
    expect(ring.numberFor(offsetsAt(5, 9))).toBe(0);
    expect(ring.numberFor(offsetsAt(4, 9))).toBeUndefined();
    expect(ring.numberFor(offsetsAt(6, 4))).toBe(2);
    expect(ring.numberFor(offsetsAt(9, 9))).toBe(2);
    expect(createRing(1).numberFor(offsetsAt(9))).toBeUndefined();
  });

  test("is empty after clear, and continues its numbering", () => {
    const ring = fill([6, 0], [7, 0]);
    ring.clear();
    expect([ring.end, ring.bytes, ring.get(1), ring.next]).toEqual([undefined, 0, undefined, 2]);
    ring.begin(offsetsAt(20));
    expect([ring.numberFor(offsetsAt(20)), ring.numberFor(offsetsAt(7))]).toEqual([2, undefined]);
  });

  test("wakes waiters on a new chunk, on timeout and on abort", async () => {
    const ring = fill();
    const caller = new AbortController();
    const ends: string[] = [];
    const note = (name: string, ms: number): Promise<void> =>
      ring.wait(ms, caller.signal).then(() => void ends.push(name));
    const both = [note("first", 60_000), note("second", 60_000)];
    ring.push(chunk(offsetsAt(5), offsetsAt(6)));
    await Promise.all(both);
    await note("timed", 10);
    const last = note("aborted", 60_000);
    caller.abort();
    await last;
    await note("already aborted", 60_000);
    expect(ends).toEqual(["first", "second", "timed", "aborted", "already aborted"]);
  });
});

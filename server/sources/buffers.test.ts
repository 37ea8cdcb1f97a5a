import { expect, test } from "vitest";
import { type BodyBuffer, createBuffers } from "./buffers.ts";

const LIMITS = { body: 12_000, source: 25_000, total: 45_000 };

function fill(open: (source: string) => BodyBuffer, sources: string): BodyBuffer[] {
  return sources.split("").map((source) => {
    const buffer = open(source);
    buffer.add(new Uint8Array(10_000));
    return buffer;
  });
}

test.each([
  ["of a source", "abbb", [true, false, true, true]],
  ["of all sources", "abcde", [false, true, true, true, true]],
])("at the limit %s, the oldest body is dropped", (_, sources, kept) => {
  expect(fill(createBuffers(LIMITS), sources).map(({ isWhole }) => isWhole)).toEqual(kept);
});

test("a released body stays whole, and leaves its room to others", () => {
  const open = createBuffers(LIMITS);
  const [first] = fill(open, "a");
  first!.release();
  expect([first!, ...fill(open, "aa")].map(({ isWhole }) => isWhole)).toEqual([true, true, true]);
});

test("of a body that is too large, only the start and the size are kept", () => {
  const buffer = createBuffers(LIMITS)("a");
  for (const byte of [1, 2, 3]) buffer.add(new Uint8Array(10_000).fill(byte));
  expect([buffer.isWhole, buffer.size, buffer.bytes()]).toEqual([false, 30_000, Buffer.alloc(1_024, 1)]);
});

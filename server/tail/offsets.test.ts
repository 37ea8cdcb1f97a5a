import fc from "fast-check";
import { describe, expect, test } from "vitest";

import { distance, furthest, hasReached, validOffsets } from "./offsets.ts";

const offsetMaps = fc
  .array(fc.tuple(fc.nat(4), fc.bigInt({ min: 0n, max: 5n })), { maxLength: 5 })
  .map((entries) => new Map(entries));
const at = (position: ReadonlyMap<number, bigint>): bigint[] =>
  [0, 1, 2, 3, 4].map((partition) => position.get(partition) ?? 0n);

describe("log offsets", () => {
  test("are compared, merged and subtracted per partition", () => {
    fc.assert(
      fc.property(offsetMaps, offsetMaps, (a, b) => {
        expect(hasReached(a, b)).toBe(at(a).every((offset, partition) => offset >= at(b)[partition]!));
        expect(at(furthest(a, b))).toEqual(
          at(a).map((offset, partition) => (offset > at(b)[partition]! ? offset : at(b)[partition]!)),
        );
        // No new map is allocated if an argument is already the result.
        expect(furthest(a, b) === b).toBe(hasReached(b, a));
        const ahead = at(b).reduce((sum, offset, partition) => {
          const behind = offset - at(a)[partition]!;
          return sum + (behind > 0n ? behind : 0n);
        }, 0n);
        expect(distance(a, b)).toBe(ahead);
      }),
    );
  });

  test("are dropped for a partition that was recreated", () => {
    const offsets = new Map([
      [0, 5n],
      [1, 7n],
      [2, 0n],
    ]);
    const position = { offsets, since: 100 };
    const began = (...times: readonly number[]) => new Map(times.entries());
    expect(validOffsets(position, began(100, 50, 100, 200))).toBe(offsets);
    // Offset 0 is valid in any log.
    expect(validOffsets(position, began(100, 50, 101))).toBe(offsets);
    expect(validOffsets(position, began(100, 101))).toEqual(
      new Map([...offsets].filter(([each]) => each !== 1)),
    );
  });
});

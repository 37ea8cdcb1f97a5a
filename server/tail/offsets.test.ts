import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { distance, furthest, hasReached, validOffsets } from "./offsets.ts";

const offsetMaps = fc
  .array(fc.tuple(fc.nat(4), fc.bigInt({ min: 0n, max: 5n })), { maxLength: 5 })
  .map((entries) => new Map(entries));
const at = (position: ReadonlyMap<number, bigint>): bigint[] =>
  [0, 1, 2, 3, 4].map((partition) => position.get(partition) ?? 0n);

describe("log offsets", () => {
  test("are compared, merged and subtracted per partition", async () => {
    await fc.assert(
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
    const began = (...times: readonly number[]) => ({ began: new Map(times.entries()), since: 200 });
    expect(validOffsets(position, began(100, 50, 100, 200))).toBe(offsets);
    // Offset 0 is valid in any log.
    expect(validOffsets(position, began(100, 50, 101))).toBe(offsets);
    expect(validOffsets(position, began(100, 101))).toEqual(
      new Map([...offsets].filter(([each]) => each !== 1)),
    );
  });

  describe("after changes of the database's server", () => {
    const at = (...offsets: readonly bigint[]) => new Map(offsets.entries());
    const history = {
      began: new Map([[0, 100]]),
      serverChanges: [
        { at: 200, passed: at(3n, 7n) },
        { at: 300, passed: at(9n, 9n) },
      ],
      since: 300,
    };

    test("move back to the end of the log after the first change that lost them", () => {
      expect(validOffsets({ offsets: at(5n, 6n, 1n), since: 101 }, history)).toEqual(at(3n, 6n, 0n));
      expect(validOffsets({ offsets: at(5n, 10n), since: 200 }, history)).toEqual(at(5n, 9n));
    });

    test.each([
      ["if nothing that was read is lost", at(3n, 7n), 101],
      ["if they were read after the last change", at(12n, 12n), 300],
      ["in a cursor of Weir 0.11, which may be from after the changes", at(12n, 12n), 100],
    ])("stay %s", (_case, offsets, since) => {
      expect(validOffsets({ offsets, since }, history)).toBe(offsets);
    });
  });
});

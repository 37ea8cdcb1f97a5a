import * as fc from "fast-check";
import { expect, test } from "vitest";

import { compareStrings } from "#core/filter/strings.ts";

import { createCodeTable, Dictionary } from "./dictionary.ts";

const texts = (maxLength: number) =>
  fc.string({ unit: fc.constantFrom("a", "b", "ü", "\ue000", "😀"), maxLength });

test("a dictionary gives each value one code as it grows, and orders and searches the values like strings", async () => {
  const columns = fc.array(fc.array(texts(7), { minLength: 1, maxLength: 300, size: "max" }), {
    maxLength: 4,
  });
  await fc.assert(
    fc.property(columns, texts(2), (added, part) => {
      const dictionary = new Dictionary();
      const distinct = [...new Set(added.flat())];
      const codeOf = (value: string): number => distinct.indexOf(value) + 1;
      for (const values of added)
        expect(dictionary.add(Buffer.from(values.join("\0")))).toEqual([0, ...values.map(codeOf)]);
      const sorted = distinct.map(codeOf).toSorted((a, b) => dictionary.compare(a, b));
      expect(sorted.map((code) => dictionary.get(code))).toEqual(distinct.toSorted(compareStrings));
      const inner = distinct.slice(1, -1).filter((value) => value.includes(part));
      const last = Math.max(dictionary.size - 1, 0);
      expect(dictionary.containing(Buffer.from(part), [2, last], 100)).toEqual(
        inner.slice(0, 100).map(codeOf),
      );
    }),
    { numRuns: 50 },
  );
});

test("a table by code keeps its entries while the dictionary grows, and forgets them for another dictionary", () => {
  const tableFor = createCodeTable(Int8Array);
  const dictionary = new Dictionary();
  dictionary.add(Buffer.from("a"));
  tableFor(dictionary)[1] = 7;
  dictionary.add(Buffer.from("b"));
  expect([...tableFor(dictionary).subarray(0, 3)]).toEqual([-1, 7, -1]);
  const other = new Dictionary();
  other.add(Buffer.from("c"));
  expect([...tableFor(other)]).toEqual([-1, -1]);
});

test("values with the same hash get different codes", () => {
  // The seed is random, but about 18 pairs among this many values share a 32-bit hash.
  const values = Array.from({ length: 400_000 }, (_, index) => `${index}-${Math.imul(index, 0x85ebca6b)}`);
  const dictionary = new Dictionary();
  dictionary.add(Buffer.from(values.join("\0")));
  expect(dictionary.size).toBe(values.length);
});

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encodeUtf8 } from "../encoding/utf8.ts";
import { compareStrings, createFinder, createGlob } from "./strings.ts";

const text = fc.oneof(
  fc.string({ unit: "binary", maxLength: 6 }),
  fc.string({ unit: fc.constantFrom("a", "b", "é", "\uffff", "😀", "\u{10000}", "\ud7ff"), maxLength: 6 }),
);

function byteOrder(a: string, b: string): number {
  const [left, right] = [encodeUtf8(a), encodeUtf8(b)];
  for (let at = 0; at < Math.min(left.length, right.length); at += 1)
    if (left[at] !== right[at]) return left[at]! - right[at]!;
  return left.length - right.length;
}

test("strings compare in UTF-8 byte order", async () => {
  await fc.assert(
    fc.property(text, text, (a, b) => {
      expect(Math.sign(compareStrings(a, b))).toBe(Math.sign(byteOrder(a, b)));
    }),
    { numRuns: 5_000 },
  );
  expect(compareStrings("\uffff", "😀")).toBeLessThan(0);
});

test("a glob matches its runs in order, without overlap", async () => {
  const unit = fc.constantFrom("a", "b", ".");
  const run = fc.string({ unit, maxLength: 3 });
  await fc.assert(
    fc.property(
      fc.string({ unit, maxLength: 12 }),
      fc.array(run, { minLength: 2, maxLength: 5 }),
      (subject, runs) => {
        const expression = new RegExp(`^${runs.map((each) => each.replaceAll(".", "\\.")).join("[^]*")}$`);
        expect(createGlob(runs)(subject)).toBe(expression.test(subject));
      },
    ),
    { numRuns: 10_000 },
  );
});

test("the finder returns the first occurrence, even for long patterns and near matches", async () => {
  const unit = fc.constantFrom("a", "aaaaaaaaaaaaaaaa", "ab", "aab", "b");
  const part = fc.string({ unit, maxLength: 12 });
  const parts = fc.array(part, { maxLength: 4 }).map((each) => each.join(""));
  let found = 0;
  await fc.assert(
    fc.property(parts, part, parts, fc.boolean(), (before, pattern, after, isThere) => {
      const text = before + (isThere ? pattern : pattern.slice(0, -1)) + after;
      const from = before.length >> 1;
      const expected = text.indexOf(pattern, from);
      if (pattern.length > 40 && expected > from) found += 1;
      expect(createFinder(pattern)(text, from)).toBe(expected);
    }),
    { numRuns: 10_000 },
  );
  expect(found).toBeGreaterThan(100);
});

test("a glob rejects long text that nearly matches everywhere", () => {
  const long = "a".repeat(2_000);
  for (const runs of [
    Array.from({ length: 400 }, () => "aaaaaaaab"),
    [`b${long}`],
    [`${long}b`],
    [`${long}b${long}`],
  ])
    expect(createGlob(["", ...runs, ""])("a".repeat(800_000))).toBe(false);
});

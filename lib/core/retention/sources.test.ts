import { expect, test } from "vitest";

import { encodeUtf8 } from "../encoding/utf8.ts";
import { covers, isSourcePattern, matchesSource, rangeOf } from "./sources.ts";

const PATTERNS = ["/a", "/a*", "/a/*", "/a/b", "/a~*", "/ä", "/ä/*", "/😀/*"];
const SOURCES = [
  "/",
  "/a",
  "/a b",
  "/a/",
  "/a/b",
  "/a/😀",
  "/a0",
  "/a~",
  "/a~é",
  "/b",
  "/ä",
  "/ä/x",
  "/😀/",
  "/\uffff",
];

const toHex = (text: string): string =>
  Array.from(encodeUtf8(text), (byte) => byte.toString(16).padStart(2, "0")).join("");
const compareBytes = (a: string, b: string): number =>
  Number(toHex(a) > toHex(b)) - Number(toHex(a) < toHex(b));

test.each(PATTERNS)(
  "the range of %s has exactly the sources that it matches, in the order of bytes",
  (pattern) => {
    const { from, before } = rangeOf(pattern);
    const inRange = SOURCES.filter((each) => compareBytes(from, each) <= 0 && compareBytes(each, before) < 0);
    expect(isSourcePattern(pattern)).toBe(true);
    expect(inRange).toEqual(SOURCES.filter((each) => matchesSource(pattern, each)));
  },
);

test("a pattern covers another if its range contains the other's", () => {
  for (const outer of PATTERNS)
    for (const inner of PATTERNS) {
      const [wide, narrow] = [rangeOf(outer), rangeOf(inner)];
      const contains =
        compareBytes(wide.from, narrow.from) <= 0 && compareBytes(narrow.before, wide.before) <= 0;
      expect({ outer, inner, covers: covers(outer, inner) }).toEqual({ outer, inner, covers: contains });
    }
});

test.each(["", "*", "/a**", "/*/a", "/ä*", "/a\n"])("%j is no pattern", (text) => {
  expect(isSourcePattern(text)).toBe(false);
});

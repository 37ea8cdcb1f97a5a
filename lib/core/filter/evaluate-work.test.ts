import * as fc from "fast-check";
import { expect, test } from "vitest";

import { INCOMPLETE_TERM, termsOf } from "../search/terms.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { createEvaluator } from "./evaluate.ts";
import { filterOf, matches, NOW, type Sketch, stored } from "../testing/event-sketch.ts";
import { examine } from "./examine.ts";

const payload = (data: string): Sketch => ({ data });

test("a plain word is matched by its term alone", () => {
  const event = { subject: "declined" };
  expect(matches("refunded", event, termsOf(stored({ subject: "refunded" }).event))).toBe(true);
  expect(matches("declined", event, [])).toBe(false);
  // Text with digits or punctuation is also checked against the event's text.
  expect(matches("order5", event, termsOf(stored({ subject: "order5" }).event))).toBe(false);
  expect(matches('"refunded."', event, termsOf(stored({ subject: "refunded." }).event))).toBe(false);
});

test("an event with incomplete terms is matched by its text", () => {
  const event = { subject: "Card declined" };
  for (const text of ["declined", "decl", '"rd dec"'])
    expect(matches(text, event, [INCOMPLETE_TERM])).toBe(true);
  expect(matches("refunded", event, [INCOMPLETE_TERM])).toBe(false);
});

test("a payload is decoded at most once for all filters, and only if needed", () => {
  let decoded = 0;
  const event = stored(payload('{"a":1,"s":"declined"}'));
  const data = event.event.data!;
  Object.defineProperty(data, "bytes", {
    get: () => {
      decoded += 1;
      return encodeUtf8('{"a":1,"s":"declined"}');
    },
  });
  const examined = examine(event, termsOf(stored(payload('{"s":"declined"}')).event));
  decoded = 0;
  const evaluate = (text: string): boolean => createEvaluator(filterOf(text))(examined, NOW);
  expect(evaluate("data.a = 1 type = other")).toBe(false);
  expect(evaluate("declined")).toBe(true);
  expect(decoded).toBe(0);
  for (const text of ["data.a = 1", "data.s = declined", '"declined"', '"declined" OR data.a > 5'])
    expect(evaluate(text)).toBe(true);
  expect(decoded).toBe(1);
});

test("payload numbers compare exactly at any scale", async () => {
  const number = fc.tuple(
    fc.oneof(
      fc.bigInt({ min: -20n, max: 20n }),
      fc.bigInt({ min: 10n ** 15n - 3n, max: 10n ** 15n + 3n }),
      fc.bigInt({ min: 2n ** 53n - 2n, max: 2n ** 53n + 2n }),
    ),
    fc.integer({ min: 0, max: 20 }),
  );
  await fc.assert(
    fc.property(number, number, ([a, scaleA], [b, scaleB]) => {
      const [left, right] = [a * 10n ** BigInt(20 - scaleA), b * 10n ** BigInt(20 - scaleB)];
      const event = payload(`{"n":${a}e-${scaleA}}`);
      expect(matches(`data.n < ${b}e-${scaleB}`, event)).toBe(left < right);
      expect(matches(`data.n = ${b}e-${scaleB}`, event)).toBe(left === right);
      expect(matches(`data.n >= ${b}e-${scaleB}`, event)).toBe(left >= right);
    }),
    { numRuns: 2_000 },
  );
});

test.each([
  ['["', "a", '"]', []],
  ["[", '"aaaaaaaa",', "1]", []],
  ["[", "12345678901234567890,", "1]", ["data[*] = 12345678901234567890"]],
  ["[", "[[[[[[[[1]]]]]]]],", "1]", ["data[*][*][*][*][*][*][*][*]:*"]],
])("a 1 MB payload of %s%s…%s is evaluated correctly", (open, unit, close, expected) => {
  const filters = [
    '"aaaaaaaaab"',
    "data[*][*] = 1",
    'data[*] = "*a*b*a*b*"',
    "data[*] = 12345678901234567890",
    "data[*][*][*][*][*][*][*][*]:*",
  ];
  const event = examine(stored(payload(open + unit.repeat(1_000_000 / unit.length) + close)), [
    INCOMPLETE_TERM,
  ]);
  expect(filters.filter((text) => createEvaluator(filterOf(text))(event, NOW))).toEqual(expected);
});

import { expect, test } from "vitest";

import { type JsonNode } from "../filter/examine.ts";
import { filterOf, matches } from "../testing/event-sketch.ts";
import { describePayloadMismatch } from "./payload-warning.ts";

const ORDER = {
  taxCents: "250",
  total: 80,
  paid: "true",
  gift: false,
  note: null,
  codes: [7],
  coupons: [],
  order_lines: [{ unit_price: "5" }],
};

const warningOf = (filter: string, ...others: JsonNode[]) =>
  describePayloadMismatch(filterOf(filter)!, [null, ORDER, ...others]);

test.each([
  ["data.taxCents > 100", "data.taxCents as text, not as a number", "number(data.taxCents) > 100"],
  ['data.total = "80"', "data.total as a number, not as text", "number(data.total) = 80"],
  ["id:* data.paid = true", "data.paid as text, not as a boolean", 'id:* AND data.paid = "true"'],
  ['data.gift != "false"', "data.gift as a boolean, not as text", "data.gift != false"],
  ["data.codes = 7", "data.codes as an array, not as a number", "data.codes[*] = 7"],
  ["data.tax_cents:*", "data.taxCents, not data.tax_cents", "data.taxCents:*"],
  [
    "data.orderLines[*].unitPrice = 5",
    "data.order_lines[*].unit_price, not data.orderLines[*].unitPrice, and data.order_lines[*].unit_price as text, not as a number",
    "number(data.order_lines[*].unit_price) = 5",
  ],
])("%s gets a warning, with a filter that reads the event", (filter, fact, corrected) => {
  expect(warningOf(filter)).toBe(`Recent events have ${fact}. This filter reads them: ${corrected}`);
  const event = { data: JSON.stringify(ORDER) };
  expect(matches(corrected, event)).toBe(!matches(filter, event));
  expect(warningOf(corrected)).toBeUndefined();
});

test.each([
  "data.total > 1000",
  "data.totals = 1",
  "data.note = a",
  "data.total != null",
  "data.codes:7",
  "data.coupons:a",
  'data.taxCents = 1 OR data.taxCents = "1"',
  "data.tax_cents:* OR data.taxCents:*",
])("%s gets no warning", (filter) => {
  expect(warningOf(filter)).toBeUndefined();
});

test("one event that fits prevents the warning, unless number() would also read the others", () => {
  expect(warningOf("data.paid = true data.tax_cents = 1", { paid: true, tax_cents: 2 })).toBeUndefined();
  expect(warningOf("data.total > 1", { total: "80" })).toBe(
    "Recent events have data.total both as text and as a number. This filter reads them: number(data.total) > 1",
  );
});

test("no filter is suggested if the value cannot be written in the events' type", () => {
  expect(warningOf("data.total = HIGH")).toBe(
    "Recent events have data.total as a number, not as text. Compare the filter with one of these events.",
  );
});

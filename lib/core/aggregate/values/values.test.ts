import { expect, test } from "vitest";

import { summaryOf } from "../../testing/aggregation.ts";
import { Aggregation } from "../aggregation.ts";
import { MAX_PAIRS } from "../limits.ts";
import { type AggregateRequest, planAggregation } from "../query.ts";
import { describeGroup } from "../result.ts";
import { halfSipHash } from "./half-siphash.ts";

const RANKS = [0, 7, 50, 99.9, 100];
const PERCENTILES = { percentileOf: "data.v", percentiles: RANKS };
const DISTINCT = { distinct: "data.v" };
const BATCH_ROWS = 8_192;

/** Spreads the numbers 0, 1, 2 … over the numbers below a prime, without repeating one. */
const scatter = (at: number, prime: number): number => (at * 48_271) % prime;

/** Adds each value to the group `at % groups`, as a column without codes. */
function aggregate(request: AggregateRequest, groups: number, values: readonly (number | string)[]) {
  const plan = planAggregation({ ...request, groupBy: ["subject"] });
  if (!plan.ok) throw new Error(plan.violations[0].description);
  const aggregation = new Aggregation(plan.value);
  const ids = Array.from({ length: groups }, (_, group) => group);
  for (let start = 0; start < values.length; start += BATCH_ROWS) {
    const rows = Int32Array.from(values.slice(start, start + BATCH_ROWS), (_, at) => start + at);
    const keyIds = rows.map((row) =>
      row < groups ? aggregation.keys[0]!.idOfValue(row) : ids[row % groups]!,
    );
    const column = { valueAt: (row: number) => values[row] };
    aggregation.addRows({
      rows,
      keyIds: [keyIds],
      values: [],
      percentileValues: column,
      distinctValues: column,
      erased: undefined,
      positions: undefined,
    });
  }
  const summary = summaryOf(aggregation);
  return { ...summary, groups: ids.map((group) => describeGroup(aggregation, group)) };
}

function percentilesOf(numbers: readonly number[]): number[] {
  const sorted = Float64Array.from(numbers).toSorted();
  return RANKS.map((rank) => sorted[Math.max(1, Math.ceil((rank * 10 * sorted.length) / 1_000)) - 1]!);
}

const numbersIn = ({ percentiles }: { readonly percentiles?: Readonly<Record<string, string>> }): number[] =>
  RANKS.map((rank) => Number(percentiles![`p${rank}`]));

test.each([
  ["numbers that each occur thousands of times", 3, 30_000, 5],
  ["one group with more numbers than a grid has rows", 1, 50_000, 40_009],
  ["more groups and numbers than a grid holds", 200, 60_000, 40_009],
])("percentiles and distinct counts are exact for %s", (_, groups, length, prime) => {
  const values = Array.from({ length }, (_value, at) => (scatter(at, prime) - 1_000) / 8);
  const result = aggregate({ ...PERCENTILES, ...DISTINCT }, groups, values);
  const expected = [...Map.groupBy(values, (_value, at) => at % groups).values(), values];
  expect([...result.groups, result.totals].map((each) => [numbersIn(each), each.distinct])).toEqual(
    expected.map((each) => [percentilesOf(each), new Set(each).size]),
  );
  expect(result.percentileError).toBe(0);
});

test.each([
  ["once", 2, 1_900_000, 2 ** -14],
  ["again while earlier numbers wait to be counted", 100, 1_900_000, 2 ** -10],
])(
  "too many different numbers are rounded %s, within the stated error",
  { tags: "slow" },
  (_, groups, length, error) => {
    const values = Array.from({ length }, (_value, at) => (scatter(at, 2_000_003) - 500_000) / 7);
    const result = aggregate(PERCENTILES, groups, values);
    expect(result.percentileError).toBe(error);
    const expected = [...Map.groupBy(values, (_value, at) => at % groups).values(), values].flatMap(
      percentilesOf,
    );
    const found = [...result.groups, result.totals].flatMap(numbersIn);
    const errors = found.map((number, at) => Math.abs(number / expected[at]! - 1));
    expect(Math.max(...errors)).toSatisfy((largest: number) => largest > 0 && largest <= error);
    // The first and the last of the ranks are the smallest and the largest number.
    const outside = found.filter((number, at) => {
      const first = at - (at % RANKS.length);
      return number < expected[first]! || number > expected[first + RANKS.length - 1]!;
    });
    expect(outside).toEqual([]);
  },
);

test.each([1, 32, 33])("a distinct count of coded columns is exact in %i groups", (groups) => {
  const plan = planAggregation({ ...DISTINCT, groupBy: ["subject"] });
  if (!plan.ok) throw new Error(plan.violations[0].description);
  const aggregation = new Aggregation(plan.value);
  // Each group has each code twice. The code 0 is a missing value, and 262,144 is the first that is never remembered.
  const ofGroup = [0, 1, 262_143, 262_144, 0, 1, 262_143, 262_144];
  const codes = ofGroup.flatMap((code) => Array.from({ length: groups }, () => code));
  const rows = Int32Array.from(codes.keys());
  // The same code means another value in another book.
  const [first, second] = [{ size: 262_144 }, { size: 262_144 }];
  for (const codeBook of [first, first, second, first]) {
    const prefix = codeBook === first ? "a" : "b";
    const valueAt = (row: number) => (codes[row] === 0 ? undefined : `${prefix}${codes[row]}`);
    const keyIds = [rows.map((row) => aggregation.keys[0]!.idOfValue(row % groups))];
    const distinctValues = { codes, codeBook, valueAt };
    aggregation.addRows({
      rows,
      keyIds,
      values: [],
      distinctValues,
      erased: undefined,
      positions: undefined,
    });
  }
  expect(summaryOf(aggregation).totals).toMatchObject({ distinct: 6, missing: 8 * groups });
  for (let group = 0; group < groups; group += 1) expect(describeGroup(aggregation, group).distinct).toBe(6);
});

test("a distinct count is exact up to its limit, and fails beyond it", { tags: "slow" }, () => {
  const values = Array.from({ length: MAX_PAIRS }, (_, at) => `user-${at >> 1}`);
  expect(aggregate(DISTINCT, 2, values).totals.distinct).toBe(MAX_PAIRS / 2);
  expect(() => aggregate(DISTINCT, 2, [...values, "another"])).toThrow(
    "more than 1,500,000 different values",
  );
});

// From the reference implementation, whose key and message are the bytes 0, 1, 2 …
test.each([
  [0, "218d1f59b9b83cc8"],
  [2, "064f39ef7c50eb57"],
  [4, "d5e78a175be52ea1"],
  [14, "3bb1a870eae8e658"],
  [16, "7336aad25f7bf3b5"],
])("HalfSipHash of %i bytes is %s", (length, expected) => {
  const bytes = Uint8Array.from({ length: 16 }, (_, at) => at);
  const output = new Int32Array(2);
  const text = String.fromCharCode(...new Uint16Array(bytes.buffer, 0, length / 2));
  halfSipHash(text, new Int32Array(bytes.buffer, 0, 2), output);
  expect(new Uint8Array(output.buffer).toHex()).toBe(expected);
});

import { compareDecimals, decimalOf } from "../filter/decimal.ts";
import { compareStrings } from "../filter/strings.ts";
import { SEVERITY_NAMES } from "../search/severity.ts";
import { type Aggregation } from "./aggregation.ts";
import { type Keys } from "./keys.ts";
import { TIME_UNITS } from "./names.ts";
import { type Order } from "./plan.ts";
import { sortIndexes, type Steps } from "./steps.ts";

/** Compares two groups by their indexes. */
type Compare = (a: number, b: number) => number;

/** The sign by which a comparison's result is multiplied. */
const ASCENDING = 1;
const DESCENDING = -1;

/** Computing a group's value takes a few microseconds. */
const VALUES_PER_STEP = 256;

/** The indexes of the groups of a finished aggregation in the plan's order, up to its limit. */
export function* orderGroups(aggregation: Aggregation): Steps<readonly number[]> {
  const { groups, plan } = aggregation;
  const comparisons =
    plan.order === undefined
      ? yield* defaultComparisons(aggregation)
      : [yield* comparisonOf(aggregation, plan.order)];
  // The keys break ties, because no two groups have the same keys.
  if (plan.order?.by !== "key") comparisons.push(yield* byKey(aggregation, ASCENDING));
  const sorted = yield* sortIndexes(groups.size, firstDifference(comparisons), plan.limit);
  return Array.from(sorted);
}

/** The order of a plan that names none: by the time of the shortest period, then the largest sum, then the largest count. */
function* defaultComparisons(aggregation: Aggregation): Steps<Compare[]> {
  const { plan } = aggregation;
  const comparisons: Compare[] = [];
  const units = plan.groupings.map((each) => (each.kind === "period" ? each.unit : undefined));
  const shortestUnit = TIME_UNITS.find((unit) => units.includes(unit));
  if (shortestUnit !== undefined)
    comparisons.push(yield* byKeyAt(aggregation, units.indexOf(shortestUnit), ASCENDING));
  if (plan.measures.has("sum"))
    comparisons.push(yield* comparisonOf(aggregation, { by: "sum", isDescending: true }));
  comparisons.push(yield* comparisonOf(aggregation, { by: "count", isDescending: true }));
  return comparisons;
}

function* comparisonOf(aggregation: Aggregation, { by, isDescending }: Order): Steps<Compare> {
  const { groups, plan, distinct, percentiles } = aggregation;
  const sign = isDescending ? DESCENDING : ASCENDING;
  if (by === "key") return yield* byKey(aggregation, sign);
  if (by === "count") return (a, b) => sign * (groups.countOf(a) - groups.countOf(b));
  if (by === "distinct") return (a, b) => sign * (distinct!.countOf(a) - distinct!.countOf(b));
  const decimals = yield* mapIndexes(groups.size, (group) =>
    typeof by === "string"
      ? groups.numbers[plan.measures.get(by)!]!.measureOf(group, by)
      : percentiles!.percentileOf(by.rank, group),
  );
  return (a, b) => compareOptional(decimals[a], decimals[b], compareDecimals, sign);
}

function* mapIndexes<T>(length: number, valueOf: (index: number) => T): Steps<T[]> {
  const values: T[] = [];
  for (let index = 0; index < length; index += 1) {
    values.push(valueOf(index));
    if (values.length % VALUES_PER_STEP === 0) yield;
  }
  return values;
}

function* byKey(aggregation: Aggregation, sign: number): Steps<Compare> {
  const comparisons: Compare[] = [];
  for (const level of aggregation.keys.keys()) comparisons.push(yield* byKeyAt(aggregation, level, sign));
  return firstDifference(comparisons);
}

/**
 * Compares groups by their keys in one grouping. `level` is the index of that grouping in the plan. Numbers come before other
 * text, so the ascending order is -5, 9, 10, "1a", "b", null.
 */
function* byKeyAt({ groups, keys: allKeys }: Aggregation, level: number, sign: number): Steps<Compare> {
  const keys = allKeys[level]!;
  const doubles = yield* mapIndexes(keys.size, (id) => doubleOf(keys, id));
  return (a, b) => {
    const first = groups.keyIdOf(a, level);
    const second = groups.keyIdOf(b, level);
    if (first === second) return 0;
    const difference = doubles[first]! - doubles[second]!;
    if (difference < 0 || difference > 0) return sign * difference;
    const firstText = keys.textOf(first);
    const secondText = keys.textOf(second);
    if (firstText === null || secondText === null) return firstText === null ? 1 : -1;
    const isFirstText = Number.isNaN(doubles[first]);
    const isSecondText = Number.isNaN(doubles[second]);
    if (isFirstText !== isSecondText) return isFirstText ? sign : -sign;
    // Different numbers can have the same double, and equal numbers can have different text, as 1 and "1.0" do.
    const byValue = isFirstText ? 0 : compareDecimals(decimalOf(firstText)!, decimalOf(secondText)!);
    return sign * (byValue || compareStrings(firstText, secondText));
  };
}

/** A period's time, a severity's level, or the double that is nearest to a number. NaN for other text, and for null. */
function doubleOf(keys: Keys, id: number): number {
  const text = keys.textOf(id);
  if (text === null) return NaN;
  if (keys.grouping.kind === "period") return keys.timeIn(id);
  if (keys.grouping.kind === "severity") return SEVERITY_NAMES.indexOf(text);
  // An exponent that is too long for a double could not be compared.
  return Number.isSafeInteger(decimalOf(text)?.exponent) ? Number(text) : NaN;
}

/** An absent value comes last, whatever the sign. */
function compareOptional<T>(
  a: T | null | undefined,
  b: T | null | undefined,
  compare: (a: T, b: T) => number,
  sign: number,
): number {
  const lacksA = a === undefined || a === null;
  const lacksB = b === undefined || b === null;
  return lacksA || lacksB ? Number(lacksA) - Number(lacksB) : sign * compare(a, b);
}

function firstDifference(comparisons: readonly Compare[]): Compare {
  return (a, b) => {
    for (const compare of comparisons) {
      const difference = compare(a, b);
      if (difference !== 0) return difference;
    }
    return 0;
  };
}

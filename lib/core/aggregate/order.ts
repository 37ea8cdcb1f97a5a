import { compareDecimals } from "../filter/decimal.ts";
import { compareStrings } from "../filter/strings.ts";
import { type Aggregation } from "./aggregation.ts";
import { TIME_UNITS } from "./names.ts";
import { type Order } from "./query.ts";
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
  comparisons.push(byKey(aggregation, ASCENDING));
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
    comparisons.push(byKeyAt(aggregation, units.indexOf(shortestUnit), ASCENDING));
  if (plan.measures.has("sum"))
    comparisons.push(yield* comparisonOf(aggregation, { by: "sum", isDescending: true }));
  comparisons.push(yield* comparisonOf(aggregation, { by: "count", isDescending: true }));
  return comparisons;
}

function* comparisonOf(aggregation: Aggregation, { by, isDescending }: Order): Steps<Compare> {
  const { groups, plan, distinct, percentiles } = aggregation;
  const sign = isDescending ? DESCENDING : ASCENDING;
  if (by === "key") return byKey(aggregation, sign);
  if (by === "count") return (a, b) => sign * (groups.countOf(a) - groups.countOf(b));
  if (by === "distinct") return (a, b) => sign * (distinct!.countOf(a) - distinct!.countOf(b));
  if (typeof by === "string") {
    const numbers = groups.numbers[plan.measures.get(by)!]!;
    const decimals = yield* mapGroups(groups.size, (group) => numbers.measureOf(group, by));
    return (a, b) => compareOptional(decimals[a], decimals[b], compareDecimals, sign);
  }
  const doubles = yield* mapGroups(groups.size, (group) => percentiles!.percentileOf(by.rank, group));
  return (a, b) => compareOptional(doubles[a], doubles[b], subtract, sign);
}

function* mapGroups<T>(groups: number, valueOf: (group: number) => T): Steps<T[]> {
  const values: T[] = [];
  for (let group = 0; group < groups; group += 1) {
    values.push(valueOf(group));
    if (values.length % VALUES_PER_STEP === 0) yield;
  }
  return values;
}

function subtract(a: number, b: number): number {
  return a - b;
}

function byKey(aggregation: Aggregation, sign: number): Compare {
  return firstDifference(aggregation.keys.map((_, level) => byKeyAt(aggregation, level, sign)));
}

/** Compares groups by their keys in one grouping. `level` is the index of that grouping in the plan. */
function byKeyAt({ groups, keys: allKeys }: Aggregation, level: number, sign: number): Compare {
  const keys = allKeys[level]!;
  return (a, b) => {
    const first = groups.keyIdOf(a, level);
    const second = groups.keyIdOf(b, level);
    if (first === second) return 0;
    if (keys.grouping.kind === "period") return sign * (keys.timeIn(first) - keys.timeIn(second));
    return compareOptional(keys.textOf(first), keys.textOf(second), compareStrings, sign);
  };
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

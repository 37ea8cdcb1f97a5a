import { compareDecimals } from "../filter/decimal.ts";
import { compareStrings } from "../filter/strings.ts";
import { type Aggregation } from "./aggregation.ts";
import { type Group } from "./group.ts";
import { TIME_UNITS } from "./names.ts";
import { type Order } from "./query.ts";
import { sortIndexes, type Steps } from "./steps.ts";

/** Compares two groups by their indexes. */
type Compare = (a: number, b: number) => number;

/** Computing a group's value takes a few microseconds. */
const VALUES_PER_STEP = 256;

/** The groups of a finished aggregation in the plan's order, up to its limit. */
export function* orderGroups(aggregation: Aggregation): Steps<readonly Group[]> {
  const { groups, plan } = aggregation;
  const comparisons: Compare[] = [];
  if (plan.order !== undefined) comparisons.push(yield* comparisonOf(aggregation, plan.order));
  else {
    const units = plan.groupings.map((each) => each.kind === "period" && each.unit);
    const shortest = TIME_UNITS.map((unit) => units.indexOf(unit)).find((level) => level >= 0);
    if (shortest !== undefined) comparisons.push(byKeyAt(aggregation, shortest, 1));
    if (plan.measures.has("sum"))
      comparisons.push(yield* comparisonOf(aggregation, { by: "sum", isDescending: true }));
    comparisons.push(yield* comparisonOf(aggregation, { by: "count", isDescending: true }));
  }
  comparisons.push(byKey(aggregation, 1));
  const indexes = yield* sortIndexes(groups.length, firstDifference(comparisons), plan.limit);
  return Array.from(indexes, (index) => groups[index]!);
}

function* comparisonOf(aggregation: Aggregation, { by, isDescending }: Order): Steps<Compare> {
  const { groups, plan, distinct, percentiles } = aggregation;
  const sign = isDescending ? -1 : 1;
  if (by === "key") return byKey(aggregation, sign);
  if (by === "count") return (a, b) => sign * (groups[a]!.count - groups[b]!.count);
  if (by === "distinct") return (a, b) => sign * (distinct!.countOf(a) - distinct!.countOf(b));
  if (typeof by === "string") {
    const field = plan.measures.get(by)!;
    const decimals = yield* mapGroups(groups, ({ numbers }) => numbers[field]![by]);
    return (a, b) => compareOptional(decimals[a], decimals[b], compareDecimals, sign);
  }
  const doubles = yield* mapGroups(groups, ({ index }) => percentiles!.percentileOf(by.rank, index));
  return (a, b) => compareOptional(doubles[a], doubles[b], subtract, sign);
}

function* mapGroups<T>(groups: readonly Group[], valueOf: (group: Group) => T): Steps<T[]> {
  const values: T[] = [];
  for (const group of groups) {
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

function byKeyAt({ groups, keys: allKeys }: Aggregation, level: number, sign: number): Compare {
  const keys = allKeys[level]!;
  return (a, b) => {
    const first = groups[a]!.keyIds[level]!;
    const second = groups[b]!.keyIds[level]!;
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

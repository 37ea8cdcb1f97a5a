import { MAX_UNITS, POWERS } from "#core/aggregate/numbers.ts";
import { nodeTest } from "#core/filter/nodes.ts";
import { type Filter, type NumberValue, type Operator } from "#core/filter/tree.ts";

import { type NumberRange } from "../row-indexes.ts";

// Turns a comparison with a number into a range of scaled integers. In a column with two decimal places, `> 19.905` is
// the range from 1991 up, and `= 19.905` is empty.

/** A condition such as `data.amount > 5` or `number(data.amount) > 5`. They agree on a value that is a number. */
export interface NumberComparison {
  readonly op: Operator;
  readonly value: NumberValue;
}

/** Undefined if the filter is not a single comparison with a number. */
export function numberComparisonOf(filter: Filter): NumberComparison | undefined {
  if (filter.kind !== "compare" && filter.kind !== "numeric") return undefined;
  const { op, value } = filter;
  return value.kind === "number" ? { op, value } : undefined;
}

/** The scaled integers that satisfy a comparison. It has neither a missing value nor null, which are NaN and Infinity. */
export function matchingUnits({ op, value }: NumberComparison, places: number): NumberRange {
  const power = POWERS[places]!;
  const nearest = Math.max(-MAX_UNITS, Math.min(Math.round(Number(value.decimal) * power), MAX_UNITS));
  // Rounding may have moved it by one, so the exact test decides among its neighbours.
  const matches = nodeTest(op, value);
  const matching = [-2, -1, 0, 1, 2].map((step) => nearest + step).filter((units) => matches(units / power));
  return {
    min: op === "<" || op === "<=" ? -MAX_UNITS : (matching[0] ?? Infinity),
    max: op === ">" || op === ">=" ? MAX_UNITS : (matching.at(-1) ?? -Infinity),
  };
}

import { ANY_ELEMENT } from "../search/terms.ts";
import { fullTextOf } from "./full-text.ts";
import { conditionsOf, type Condition, type Field, type Filter } from "./tree.ts";

/** How much of an event a condition must read: its attributes (0), its payload (1) or all of its text (2). */
export type Cost = 0 | 1 | 2;

const FIELD_COSTS: Readonly<Record<Field["kind"], Cost>> = {
  string: 0,
  extension: 0,
  data: 1,
  time: 0,
  severity: 0,
  position: 0,
  tags: 0,
};

/** The cost of the filter's most expensive condition. */
export function costOf(filter: Filter): Cost {
  const costs = conditionsOf(filter).map((each) => (each.kind === "text" ? 2 : FIELD_COSTS[each.field.kind]));
  return costs.reduce((a, b) => (a > b ? a : b), 0);
}

/** Sorts filters by cost, so that short-circuit evaluation can skip the expensive ones. The sort is stable. */
export function cheapestFirst(filters: readonly Filter[]): readonly Filter[] {
  return filters.toSorted((a, b) => costOf(a) - costOf(b));
}

/**
 * Returns why too many of a filter's conditions scan the payload, or undefined if they do not. The payload is parsed
 * once for all conditions, and after that only these take time in proportion to its size.
 */
export function checkScans(conditions: readonly Condition[], limit: number): string | undefined {
  return conditions.filter(isScan).length > limit
    ? `At most ${limit} conditions may scan the payload: with [*], with a pattern such as "*text*", or by searching for text other than one word.`
    : undefined;
}

function isScan(condition: Condition): boolean {
  switch (condition.kind) {
    case "text":
      return !fullTextOf(condition.text).isPlainWord;
    case "compare":
    case "glob":
    case "numeric":
    case "present": {
      const { field } = condition;
      if (field.kind !== "data") return false;
      return field.path.includes(ANY_ELEMENT) || (condition.kind === "glob" && condition.runs.length > 2);
    }
  }
}

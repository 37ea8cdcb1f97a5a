import { type Filter } from "./tree.ts";

/** How much of an event a condition must read: its attributes (0), its payload (1) or all of its text (2). */
export type Cost = 0 | 1 | 2;

/** The cost of the filter's most expensive condition. */
export function costOf(filter: Filter): Cost {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.map(costOf).reduce((a, b) => (a > b ? a : b));
    case "not":
      return costOf(filter.of);
    case "visible":
      return 0;
    case "text":
      return 2;
    default:
      return filter.field.kind === "data" ? 1 : 0;
  }
}

/** Sorts filters by cost, so that short-circuit evaluation can skip the expensive ones. The sort is stable. */
export function cheapestFirst(filters: readonly Filter[]): readonly Filter[] {
  return filters.toSorted((a, b) => costOf(a) - costOf(b));
}

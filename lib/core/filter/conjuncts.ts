import { type Filter } from "./tree.ts";

/** The operands of a top-level AND, or else the filter itself. Every matching event satisfies all of them. */
export function conjunctsOf(filter: Filter): readonly Filter[] {
  return filter.kind === "and" ? filter.of : [filter];
}

/** Joins filters with AND or OR. Returns undefined if there are none. */
export function joinFilters(kind: "and" | "or", filters: readonly Filter[]): Filter | undefined {
  const of = filters.flatMap((filter) => (filter.kind === kind ? filter.of : [filter]));
  return of.length > 1 ? { kind, of } : of[0];
}

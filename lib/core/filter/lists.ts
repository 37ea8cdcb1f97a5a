import { type Comparison, type Condition, type Filter, type NumericComparison } from "./tree.ts";

// The tree has no node for IN, so whatever handles OR handles lists. Code that gains from testing a list at once finds
// it here: in `type = a OR type = b OR id = c`, the first two conditions are a list.

/** An equality with a string, a number, true, false or null. */
export type ListItem = Comparison | NumericComparison;

/** Two or more adjacent alternatives of an OR that differ only in their values. */
export interface List {
  readonly kind: "or";
  readonly of: readonly [ListItem, ...ListItem[]];
}

/** Returns the alternatives of an OR in their order, with each list as one. No other alternative is of the kind "or". */
export function groupLists(alternatives: readonly Filter[]): readonly Filter[] {
  const runs: Filter[][] = [];
  for (const each of alternatives) {
    const run = runs.at(-1);
    if (run !== undefined && areOfOneList(run[0]!, each)) run.push(each);
    else runs.push([each]);
  }
  return runs.map((of) => (of.length > 1 ? { kind: "or", of } : of[0]!));
}

/** The filter as a list, if all of it is one. */
export function asList(filter: Filter): List | undefined {
  if (filter.kind !== "or") return undefined;
  return filter.of.every((each) => areOfOneList(filter.of[0]!, each)) ? (filter as List) : undefined;
}

/** A filter's conditions, in groups that count as one condition: the items of a list together, and any other alone. */
export function countedConditions(filter: Filter): (readonly Condition[])[] {
  switch (filter.kind) {
    case "and":
      return filter.of.flatMap(countedConditions);
    case "or": {
      const list = asList(filter);
      return list === undefined ? groupLists(filter.of).flatMap(countedConditions) : [list.of];
    }
    case "not":
      return countedConditions(filter.of);
    case "visible":
    case "erased":
      return [];
    default:
      return [[filter]];
  }
}

function areOfOneList(a: Filter, b: Filter): boolean {
  return isListItem(a) && isListItem(b) && a.kind === b.kind && hasSameField(a, b);
}

function isListItem(filter: Filter): filter is ListItem {
  if ((filter.kind !== "compare" && filter.kind !== "numeric") || filter.op !== "=") return false;
  // The stores find each time, severity and position as a range of its own.
  return filter.field.kind !== "position" && ["string", "number", "constant"].includes(filter.value.kind);
}

function hasSameField({ field: a }: ListItem, { field: b }: ListItem): boolean {
  if (a.kind === "data" && b.kind === "data")
    return a.path.length === b.path.length && a.path.every((segment, at) => segment === b.path[at]);
  return a.kind === b.kind && ("name" in a && a.name) === ("name" in b && b.name);
}

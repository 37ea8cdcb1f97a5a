import { isRestriction } from "./restrict.ts";
import { type Field, type Filter } from "./tree.ts";

/**
 * Removes the top-level AND operands that test only the given field, including ones built with OR or NOT. Returns
 * undefined if nothing remains. The conditions of a visibility always remain.
 */
export function withoutField(filter: Filter | undefined, field: Field): Filter | undefined {
  if (filter === undefined || testsOnly(filter, field)) return undefined;
  if (filter.kind !== "and") return filter;
  const remaining = filter.of.filter((each) => !testsOnly(each, field));
  if (remaining.length === filter.of.length) return filter;
  return remaining.length > 1 ? { kind: "and", of: remaining } : remaining[0];
}

/** Whether every condition in the filter tests the field. */
function testsOnly(filter: Filter, field: Field): boolean {
  if (isRestriction(filter)) return false;
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.every((each) => testsOnly(each, field));
    case "not":
      return testsOnly(filter.of, field);
    case "visible":
    case "erased":
    case "text":
      return false;
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return filter.field.kind === field.kind && nameOf(filter.field) === nameOf(field);
  }
}

function nameOf(field: Field): string {
  return "name" in field ? field.name : "";
}

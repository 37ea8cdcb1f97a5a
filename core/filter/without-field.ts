import { type Field, type Filter } from "./tree.ts";

/**
 * Removes the top-level AND operands that test only the given field, including ones built with OR or NOT. Returns
 * undefined if nothing remains.
 */
export function withoutField(filter: Filter | undefined, field: Field): Filter | undefined {
  if (filter === undefined || isAbout(filter, field)) return undefined;
  if (filter.kind !== "and") return filter;
  const left = filter.of.filter((each) => !isAbout(each, field));
  if (left.length === filter.of.length) return filter;
  return left.length > 1 ? { kind: "and", of: left } : left[0];
}

/** Whether every condition in the filter tests the field. */
function isAbout(filter: Filter, field: Field): boolean {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.every((each) => isAbout(each, field));
    case "not":
      return isAbout(filter.of, field);
    case "text":
      return false;
    default:
      return filter.field.kind === field.kind && nameOf(filter.field) === nameOf(field);
  }
}

function nameOf(field: Field): string {
  return "name" in field ? field.name : "";
}

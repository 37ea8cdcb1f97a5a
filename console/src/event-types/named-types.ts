import { parseFilter } from "#core/filter/parse.ts";
import { createGlob } from "#core/filter/strings.ts";
import { type Filter } from "#core/filter/tree.ts";

/** Whether a filter asks for a type, by its name or with a wildcard. Excluding it does not count. */
export function namesType(filter: string, type: string): boolean {
  const parsed = parseFilter(filter);
  return parsed.ok && parsed.value !== undefined && asksFor(parsed.value, type);
}

function asksFor(filter: Filter, type: string): boolean {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.some((each) => asksFor(each, type));
    case "compare":
    case "glob":
      if (filter.field.kind !== "string" || filter.field.name !== "type") return false;
      if (filter.kind === "glob") return createGlob(filter.runs)(type);
      return filter.op === "=" && filter.value.kind === "string" && filter.value.text === type;
    case "not":
    case "visible":
    case "erased":
    case "numeric":
    case "present":
    case "text":
      return false;
  }
}

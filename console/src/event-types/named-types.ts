import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { conditionsOf } from "#core/filter/tree.ts";
import { namedIn } from "#frontend/event-types/unknown-types.ts";

/** Whether a filter asks for a type, by its name or with a wildcard. Excluding it does not count. */
export function namesType(filter: string, type: string): boolean {
  const parsed = parseNewOrStoredFilter(filter);
  if (!parsed.ok || parsed.value === undefined) return false;
  const named = conditionsOf(parsed.value, { skipNegated: true }).flatMap((each) => namedIn(each, "type"));
  return named.some(({ matches }) => matches(type));
}

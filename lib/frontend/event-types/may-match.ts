import { mayMatch } from "#core/filter/may-match.ts";
import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import { namedIn } from "./unknown-types.ts";

/** One source, or any source but these. */
export type PossibleSource = string | { readonly except: readonly string[] };

/** Whether a filter can match events of a type from one of `sources`, if their other attributes and their data suit it. */
export function mayMatchType(
  filter: string,
  type: string,
  sources: readonly PossibleSource[] = [{ except: [] }],
): boolean {
  const parsed = parseNewOrStoredFilter(filter);
  const tree = parsed.ok ? parsed.value : undefined;
  return sources.some((source) => mayMatch(tree, (condition) => resultOf(condition, type, source)));
}

/** The result of a single condition, or undefined if the type and the source do not decide it. */
function resultOf(condition: Filter, type: string, source: PossibleSource): boolean | undefined {
  const [named] = namedIn(condition, "source");
  if (named === undefined) return namedIn(condition, "type")[0]?.matches(type);
  if (typeof source === "string") return named.matches(source);
  return condition.kind === "compare" && source.except.some(named.matches) ? false : undefined;
}

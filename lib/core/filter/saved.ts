import { type Result } from "../reason.ts";
import { reject } from "../violations.ts";
import { expandLists } from "./expand-lists.ts";
import { parseStoredFilter } from "./parse.ts";
import { printFilter, printWithoutLists } from "./print.ts";
import { type Filter } from "./tree.ts";

/**
 * Returns the text to save for a filter that `parseFilter` accepted: as it was written, but with OR in place of each list.
 * `parseStoredFilter` reads it as the same filter. Fails if that form exceeds a limit.
 */
export function toSavedText(text: string, filter: Filter | undefined): Result<string> {
  const expanded = expandLists(text);
  const saved = parseStoredFilter(expanded);
  if (saved.ok && printFilter(saved.value) === printFilter(filter)) return { ok: true, value: expanded };
  // The canonical form can be shorter, or have fewer parentheses.
  const canonical = filter === undefined ? "" : printWithoutLists(filter);
  const parsed = parseStoredFilter(canonical);
  if (parsed.ok) return { ok: true, value: canonical };
  const [{ description, metadata }] = parsed.violations;
  const problem = description.replace(/^At 0: The filter/, "In that form, this filter");
  return reject(
    "filter",
    "INVALID_FILTER",
    `At 0: Weir saves a list as one condition for each value, joined with OR. ${problem} Use fewer values, or a wildcard.`,
    metadata,
  );
}

import { parseFilter, parseStoredFilter } from "./parse.ts";
import { printFilter } from "./print.ts";

/** Joins the texts of filters with AND, and leaves out empty ones. The result is ambiguous only if one of them is. */
export function and(...filters: readonly string[]): string {
  const parts = filters.filter((filter) => filter.trim() !== "");
  return parts.map((part) => (parts.length > 1 && isBareOr(part) ? `(${part})` : part)).join(" AND ");
}

/** False for an invalid filter, such as `a) OR (b`, which parentheses could make valid and let escape the other conditions. */
function isBareOr(filter: string): boolean {
  return parseFilter(filter).ok && !parseFilter(`${filter} AND id:*`).ok;
}

/** Returns a text that means the same as a stored filter, and that a request accepts. It is the same text if possible. */
export function forRequest(stored: string): string {
  const parsed = parseStoredFilter(stored);
  return !parsed.ok || parseFilter(stored).ok ? stored : printFilter(parsed.value);
}

/** Whether a text that a request would refuse, such as `a AND b OR c`, means as a stored filter what `stored` means. */
export function isOldSpellingOf(stored: string, text: string): boolean {
  if (parseFilter(text).ok) return false;
  const given = parseStoredFilter(text);
  const saved = parseStoredFilter(stored);
  return given.ok && saved.ok && printFilter(given.value) === printFilter(saved.value);
}

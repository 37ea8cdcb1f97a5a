import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { toSavedText } from "#core/filter/saved.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Violation, type Result } from "#core/reason.ts";

/** The parsed filter of a request. */
export interface RequestFilter {
  /** undefined for an empty filter, which matches everything. */
  readonly filter: Filter | undefined;
  /** The canonical text, to which page tokens are bound. "" for an empty filter. */
  readonly canonical: string;
}

/**
 * Parses the `filter` field of a request, or returns all its INVALID_FILTER violations, each with its position, what
 * was expected, and any suggestion.
 *
 * @param only restricts the fields that the filter may use.
 */
export function readFilter(text: string, only?: readonly string[]): Result<RequestFilter> {
  const parsed = parseFilter(text, only);
  if (parsed.ok) return { ok: true, value: { filter: parsed.value, canonical: printFilter(parsed.value) } };
  const [first, ...more] = parsed.violations;
  return { ok: false, violations: [withExpected(first), ...more.map(withExpected)] };
}

/** The parsed filter of a request that saves it. */
export interface FilterToSave extends RequestFilter {
  /** The text to save. */
  readonly saved: string;
}

/** Like {@link readFilter}, for a filter that is saved. Call `requireReadable` before saving it. */
export function readFilterToSave(text: string, only?: readonly string[]): Result<FilterToSave> {
  const read = readFilter(text, only);
  if (!read.ok) return read;
  const saved = toSavedText(text, read.value.filter);
  return saved.ok ? { ok: true, value: { ...read.value, saved: saved.value } } : saved;
}

/** Adds what was expected to the description, because only the first violation's metadata reaches the client. */
function withExpected(violation: Violation): Violation {
  const expected = violation.metadata?.["expected"];
  return expected === undefined || violation.description.includes(expected)
    ? violation
    : { ...violation, description: `${violation.description} Expected: ${expected}.` };
}

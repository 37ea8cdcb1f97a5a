import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Violation, type Result } from "#core/reason.ts";

/** A filter of a request. */
export interface RequestFilter {
  /** undefined where it is empty: all match. */
  readonly filter: Filter | undefined;
  /** In canonical form, which page tokens are bound to; "" where it is empty. */
  readonly canonical: string;
}

/**
 * Reads the field `filter` of a request, or says all that is wrong with it: INVALID_FILTER, each fault with its position, what
 * was expected there and what may be meant.
 *
 * @param only the fields that it can be about, where not all are.
 */
export function readFilter(text: string, only?: readonly string[]): Result<RequestFilter> {
  const parsed = parseFilter(text, only);
  if (parsed.ok) return { ok: true, value: { filter: parsed.value, canonical: printFilter(parsed.value) } };
  const [first, ...more] = parsed.violations;
  return { ok: false, violations: [withExpected(first), ...more.map(withExpected)] };
}

/** A field violation has no metadata, but for the first one's in ErrorInfo. */
function withExpected(violation: Violation): Violation {
  const expected = violation.metadata?.["expected"];
  return expected === undefined || violation.description.includes(expected)
    ? violation
    : { ...violation, description: `${violation.description} Expected: ${expected}.` };
}

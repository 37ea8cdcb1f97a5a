import { type Filter } from "#core/filter/tree.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { compileFilter } from "#postgres/filter/compile.ts";
import { type RequiredTerms, requiredTerms } from "./required-terms.ts";
import { requiredValue } from "./time-blocks.ts";

/**
 * SQL that is true for every event. event_page_idx is a partial index, so a query must include this to use it
 * (migration 0034).
 */
export const PAGE_INDEX_PREDICATE = "data_size >= 0";

// After its sort keys, event_page_idx holds each event's severity and a hash of each of these attributes (migration
// 0034). An ordered scan skips the rows that these keys rule out without fetching them.
const HASHED = ["type", "source", "subject"] as const;

/** The conditions that every match satisfies and that the index keys can check. */
function indexedConditions(filter: Filter | undefined): readonly Filter[] {
  if (filter?.kind === "and") return filter.of.flatMap(indexedConditions);
  if (filter?.kind !== "compare") return [];
  return filter.field.kind === "severity" || HASHED.some((name) => requiredValue(filter, name) !== undefined)
    ? [filter]
    : [];
}

/** The terms of the rows that an ordered scan fetches; undefined if it fetches every row. */
export function pageIndexTermsOf(filter: Filter | undefined): RequiredTerms | undefined {
  return requiredTerms({ kind: "and", of: indexedConditions(filter) });
}

/**
 * SQL conditions that event_page_idx checks without fetching the row. They hold for every match, and for some other
 * events.
 */
export function compilePageIndexConditions(
  filter: Filter | undefined,
  parameters: Parameters,
): readonly string[] {
  return indexedConditions(filter).map((condition) => {
    for (const name of HASHED) {
      const value = requiredValue(condition, name);
      if (value !== undefined)
        return `events.short_hash(${name}) = events.short_hash(${parameters.bind(value, "text")})`;
    }
    return compileFilter(condition, { parameters, now: 0 });
  });
}

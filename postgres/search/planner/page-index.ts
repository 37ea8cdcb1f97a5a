import { type Filter } from "#core/filter/tree.ts";

import { compileFilter } from "../../filter/compile.ts";
import { type Parameters } from "../../db/parameters.ts";
import { type RequiredTerms, requiredTerms } from "./required-terms.ts";
import { requiredValue } from "./time-blocks.ts";

/** SQL: true of every event. A query that is to go by event_page_idx must say it (migration 0034). */
export const PAGE_INDEX_PREDICATE = "data_size >= 0";

// Behind the order of pages event_page_idx has an event's severity, and a hash of each of these (migration 0034). A walk reads no event that they rule out.
const HASHED = ["type", "source", "subject"] as const;

/** The conditions of a filter that every match fulfils, and of which the keys tell. */
function indexedConditions(filter: Filter | undefined): readonly Filter[] {
  if (filter?.kind === "and") return filter.of.flatMap(indexedConditions);
  if (filter?.kind !== "compare") return [];
  return filter.field.kind === "severity" || HASHED.some((name) => requiredValue(filter, name) !== undefined)
    ? [filter]
    : [];
}

/** The terms of the events that a walk reads; undefined where it reads all. */
export function pageIndexTermsOf(filter: Filter | undefined): RequiredTerms | undefined {
  return requiredTerms({ kind: "and", of: indexedConditions(filter) });
}

/** Conditions that event_page_idx checks by itself, true of every event that the filter matches, and of some others. */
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

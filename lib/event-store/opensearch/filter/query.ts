import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Operator } from "#core/filter/tree.ts";

/** A query in OpenSearch's query DSL. The functions here compare {@link ALL} and {@link NONE} by identity. */
export type Query = Readonly<Record<string, unknown>>;

/** Selects every document. */
export const ALL: Query = { match_all: {} };

/** Selects no document. */
export const NONE: Query = { match_none: {} };

/** Selects what all of the queries select. */
export function and(...queries: readonly Query[]): Query {
  if (queries.includes(NONE)) return NONE;
  const filter = queries.filter((each) => each !== ALL);
  return filter.length > 1 ? { bool: { filter } } : (filter[0] ?? ALL);
}

/** Selects what any of the queries selects. */
export function or(...queries: readonly Query[]): Query {
  if (queries.includes(ALL)) return ALL;
  const should = queries.filter((each) => each !== NONE);
  return should.length > 1 ? { bool: { should } } : (should[0] ?? NONE);
}

/**
 * Like {@link or}, but with one clause for all terms of the field `leaves`, and with no clause twice. A long list then stays
 * far below OpenSearch's limit on clauses.
 */
export function orMerged(...queries: readonly Query[]): Query {
  const leaves = new Set<string>();
  const others = new Map<string, Query>();
  for (const clause of queries.flatMap(alternativesOf)) {
    const leaf = (clause["term"] as { readonly leaves?: string } | undefined)?.leaves;
    if (leaf === undefined) others.set(JSON.stringify(clause), clause);
    else leaves.add(leaf);
  }
  return or(anyOf("leaves", [...leaves]), ...others.values());
}

function alternativesOf(query: Query): readonly Query[] {
  const should = (query["bool"] as { readonly should?: readonly Query[] } | undefined)?.should;
  return should?.flatMap(alternativesOf) ?? [query];
}

/** Selects what the query does not. */
export function not(query: Query): Query {
  if (query === ALL) return NONE;
  return query === NONE ? ALL : { bool: { must_not: query } };
}

/** No stored integer is this far from 0, and OpenSearch accepts it as a long. */
const MAX_LONG = 2n ** 63n - 2n;

/** An integer of any size as a long that compares alike. It is text, because JSON numbers lose digits. */
export function toLong(value: bigint): string {
  return String(value > MAX_LONG ? MAX_LONG : value < -MAX_LONG ? -MAX_LONG : value);
}

const BOUNDS = { "<": "lt", "<=": "lte", ">": "gt", ">=": "gte" } as const;

/** Compares a field of the type `long` with an integer of any size. */
export function compareLong(field: string, op: Operator, value: bigint): Query {
  const long = toLong(value);
  return { range: { [field]: op === "=" ? { gte: long, lte: long } : { [BOUNDS[op]]: long } } };
}

/** Selects the values of a field from `from` up to, but not including, `before`. */
export function between(field: string, { from, before }: TimeBounds): Query {
  if (from === undefined && before === undefined) return ALL;
  const [gte, lt] = [from, before].map((bound) => (bound === undefined ? undefined : toLong(bound)));
  return { range: { [field]: { gte, lt } } };
}

/** Selects the documents whose field has one of up to 65,536 values. */
export function anyOf(field: string, values: readonly string[]): Query {
  // A lone surrogate would reach the index as another character.
  const terms = values.filter((value) => value.isWellFormed());
  return terms.length === 0 ? NONE : { terms: { [field]: terms } };
}

/** What may follow a pattern's first `*`. Lucene rejects a pattern whose automaton is too large. */
export const MAX_PATTERN = { runs: 8, length: 128 } as const;

/** The pattern of a wildcard query for these texts in order, with anything between them. */
export function patternOf(runs: readonly string[]): string {
  return runs.map((run) => run.replaceAll(/[\\*?]/g, "\\$&")).join("*");
}

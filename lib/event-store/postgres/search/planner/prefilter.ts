import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { costOf } from "#core/filter/cost.ts";
import { type Condition, type Filter } from "#core/filter/tree.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { compileFilter } from "#postgres/filter/compile.ts";
import { isStorable } from "#postgres/filter/values.ts";
import { bindRange, isWithin, occursWithin, type TimeRange } from "../../../time-range.ts";
import { requiredTerms } from "./required-terms.ts";
import { isDecidedByShape, impliedShapeCondition, UNKNOWN_SHAPE } from "./shape.ts";

// Ten million events typically have a few hundred shapes (shape.ts) and about as many sources. If a condition has the
// same result for all events with one shape or source (the key), a prefilter evaluates it on one event per key. An
// index then returns the events whose keys passed (docs/internals/decisions/search-planner.md).

/**
 * A filter that depends only on an event's shape or source, and passes every event that the original filter matches.
 */
export interface Prefilter {
  readonly by: keyof typeof KEYS;
  readonly filter: Filter;
}

/**
 * SQL: the leading column of event_shape_idx and event_source_idx (migration 0037), and the smallest key after a given
 * one.
 */
const KEYS = {
  shape: { key: "shape", type: "int8", collate: "", next: "shape + 1" },
  source: { key: "(source || '')", type: "text", collate: ' collate "C"', next: "source || chr(1)" },
} as const;

/** What a key reveals about a condition. */
interface KeyRules {
  /** Whether the condition has the same result for all events with one key. */
  readonly decides: (condition: Condition) => boolean;
  /** For any other condition: a weaker one that it implies and that the key does decide. */
  readonly implied: (condition: Condition) => Condition | undefined;
}

const KEY_RULES: Readonly<Record<Prefilter["by"], KeyRules>> = {
  shape: { decides: isDecidedByShape, implied: impliedShapeCondition },
  source: { decides: isOnSource, implied: () => undefined },
};

function isOnSource(condition: Condition): boolean {
  switch (condition.kind) {
    case "compare":
    case "glob":
      return condition.field.kind === "string" && condition.field.name === "source";
    case "numeric":
    case "present":
    case "text":
      return false;
  }
}

/** The prefilters that may exclude more events than the filter's terms do. Most filters have none. */
export function prefiltersOf(filter: Filter | undefined): readonly Prefilter[] {
  if (filter === undefined) return [];
  const inexact = conjunctsOf(filter).filter((each) => !isDecidedByTerms(each));
  return (["source", "shape"] as const).flatMap((by) =>
    inexact.some((each) => approximate(each, "above", KEY_RULES[by]))
      ? { by, filter: approximate(filter, "above", KEY_RULES[by])! }
      : [],
  );
}

/** A string in a payload or extension may be indexed only by its word, which does not record the field it came from. */
function isDecidedByTerms(filter: Filter): boolean {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.every(isDecidedByTerms);
    case "compare":
      if (requiredTerms(filter) === undefined) return false;
      return (
        filter.value.kind !== "string" || (filter.field.kind !== "data" && filter.field.kind !== "extension")
      );
    case "not":
    case "visible":
    case "erased":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      return false;
  }
}

/**
 * Approximates a filter by one that the key decides, matching a superset ("above") or a subset ("below") of its events.
 * Returns undefined if the only approximation is all events or none.
 */
function approximate(filter: Filter, side: "above" | "below", rules: KeyRules): Filter | undefined {
  switch (filter.kind) {
    case "and":
    case "or": {
      const of = filter.of.flatMap((each) => approximate(each, side, rules) ?? []);
      const needsAll = (filter.kind === "or") === (side === "above");
      if (needsAll && of.length < filter.of.length) return undefined;
      return of.length > 1 ? { kind: filter.kind, of } : of[0];
    }
    case "not": {
      const of = approximate(filter.of, side === "above" ? "below" : "above", rules);
      return of && { kind: "not", of };
    }
    case "visible":
    case "erased":
      return undefined;
    case "compare":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      if (rules.decides(filter)) return filter;
      return side === "above" ? rules.implied(filter) : undefined;
  }
}

/** A prefilter gives up beyond this many shapes or sources. Each takes about 20 µs. */
export const MAX_KEYS = 5_000;
/**
 * The payload bytes that one prefilter may parse, at 10 to 90 ns each. The limit matters because sample events may come
 * from any producer and any day of the months searched. An event larger than a fixed share of the remaining budget
 * passes without being evaluated, so large events leave budget for small ones.
 */
const MAX_BYTES = 4 * 1024 * 1024;
const BUDGET_SHARES = 16;

/**
 * SQL: a CTE with the keys in a finite time range that pass the prefilter, for {@link passesPrefilter}. It runs on
 * first use and sees the same snapshot as the rest of the statement.
 */
export function compilePrefilter(
  { by, filter }: Prefilter,
  range: TimeRange,
  parameters: Parameters,
): string {
  const { key, type, collate, next } = KEYS[by];
  const first = parameters.bind(by === "source" ? prefixOf(filter) : -(2n ** 63n), type);
  // Use whole months. Otherwise all events with a key might be read before one inside the range is found.
  const months = occursWithin(bindRange(wholeMonths(range), parameters));
  const bytes = costOf(filter) > 0 ? "data_size" : "0";
  const isEvaluated = `${bytes} <= bytes_left / ${BUDGET_SHARES}`;
  const passes = `case when ${isEvaluated} then ${compileFilter(filter, { parameters, now: 0 })} else true end`;
  return `passed_${by} (keys) as materialized (
with recursive seen (key, next, passes, bytes_left) as (
  select null::${type}${collate}, ${first}${collate}, false, ${MAX_BYTES}
  union all
  select ${key}, ${next}, ${passes}, bytes_left - case when ${isEvaluated} then ${bytes} else 0 end from seen, lateral (
    select * from events.event where ${months} and ${key} >= seen.next order by ${key} limit 1
  ) as event${by === "source" ? ` where starts_with(source, ${first})` : ""}
)
select case when count(key) <= ${MAX_KEYS} then coalesce(array_agg(key) filter (where passes${by === "shape" ? ` or key = ${UNKNOWN_SHAPE}` : ""}), '{}') end
from (select * from seen limit ${MAX_KEYS + 2}) as seen)`;
}

/** Whether a prefilter examines only the sources that have some prefix, which makes it cheap to build. */
export function isOfSourcePrefix({ by, filter }: Prefilter): boolean {
  return by === "source" && prefixOf(filter) !== "";
}

/** The prefix of every matching source. It keeps a prefilter usable among a million other sources. */
function prefixOf(filter: Filter): string {
  const prefixes = conjunctsOf(filter).map((each) => (each.kind === "glob" ? each.runs[0]! : ""));
  return prefixes.filter(isStorable).reduce((a, b) => (b.length > a.length ? b : a), "");
}

function wholeMonths({ from, before }: TimeRange): TimeRange {
  const startOf = (moment: number, months: number): number => {
    const day = new Date(new Date(moment).setUTCHours(0, 0, 0, 0));
    return day.setUTCMonth(day.getUTCMonth() + months, 1);
  };
  return { from: startOf(from, 0), before: startOf(before - 1, 1) };
}

const passedOf = (by: Prefilter["by"]): string => `(select keys from passed_${by})::${KEYS[by].type}[]`;

/** SQL: whether an event within a range of whole days passes the prefilter, in a form that the key's index serves. */
export function passesPrefilter({ by }: Prefilter, days: readonly [string, string]): string {
  return `${KEYS[by].key} = any (${passedOf(by)}) and ${isWithin("events.day_of(occurred_at)", days)}`;
}

/**
 * SQL: whether the prefilter is usable and at most `limit` events satisfy `condition`, which must include {@link
 * passesPrefilter}. Counting stops just past the limit.
 */
export function isPrefilterSelective({ by }: Prefilter, condition: string, limit: string): string {
  const some = `select from events.event where ${condition} order by ${KEYS[by].key} limit ${limit} + 1`;
  return `${passedOf(by)} is not null and (select count(*) from (${some}) as event) <= ${limit}`;
}

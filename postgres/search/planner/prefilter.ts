import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { costOf } from "#core/filter/cost.ts";
import { type Condition, type Filter } from "#core/filter/tree.ts";

import { compileFilter } from "../../filter/compile.ts";
import { isStorable } from "../../filter/values.ts";
import { type Parameters } from "../../db/parameters.ts";
import { isDecidedByShape, impliedShapeCondition, UNKNOWN_SHAPE } from "./shape.ts";
import { bindRange, isWithin, occursWithin, type TimeRange } from "./time-range.ts";
import { requiredTerms } from "./required-terms.ts";

// Ten million events have some hundred shapes (shape.ts), and as many sources. Where a condition is the same for all events of a shape or of a source,
// one event of each is asked, and an index gives the events of those that passed (docs/decisions/search-sieves.md).

/** What lets every event through that a filter matches, and decides by its shape or its source alone. */
export interface Prefilter {
  readonly by: keyof typeof KEYS;
  readonly filter: Filter;
}

/** SQL: what event_shape_idx and event_source_idx begin with (migration 0037), and the least key after that of an event. */
const KEYS = {
  shape: { key: "shape", type: "int8", collate: "", next: "shape + 1" },
  source: { key: "(source || '')", type: "text", collate: ' collate "C"', next: "source || chr(1)" },
} as const;

/** What a key says of a condition. */
interface KeyRules {
  /** Whether it is true of all events with a key or of none. */
  readonly decides: (condition: Condition) => boolean;
  /** Of another: what it tells, and each event fulfils of which that is true. */
  readonly implied: (condition: Condition) => Condition | undefined;
}

const KEY_RULES: Readonly<Record<Prefilter["by"], KeyRules>> = {
  shape: { decides: isDecidedByShape, implied: impliedShapeCondition },
  source: { decides: isOnSource, implied: () => undefined },
};

function isOnSource(condition: Condition): boolean {
  if (condition.kind === "text" || condition.kind === "present") return false;
  return condition.field.kind === "string" && condition.field.name === "source";
}

/** The sieves that may hold back more than the terms of a filter do; as a rule none. */
export function prefiltersOf(filter: Filter | undefined): readonly Prefilter[] {
  if (filter === undefined) return [];
  const inexact = conjunctsOf(filter).filter((each) => !isDecidedByTerms(each));
  return (["source", "shape"] as const).flatMap((by) =>
    inexact.some((each) => approximate(each, "above", KEY_RULES[by]))
      ? { by, filter: approximate(filter, "above", KEY_RULES[by])! }
      : [],
  );
}

/** A string of a payload or an extension may have the term of its word alone, which does not say where that stands. */
function isDecidedByTerms(filter: Filter): boolean {
  if (filter.kind === "and" || filter.kind === "or") return filter.of.every(isDecidedByTerms);
  if (filter.kind !== "compare" || requiredTerms(filter) === undefined) return false;
  return (
    filter.value.kind !== "string" || (filter.field.kind !== "data" && filter.field.kind !== "extension")
  );
}

/** A filter that a key tells, and that matches all that this one does ("above") or nothing else ("below"); undefined: only all events, or none. */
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
    default:
      if (rules.decides(filter)) return filter;
      return side === "above" ? rules.implied(filter) : undefined;
  }
}

/** More shapes or sources than these are not gone through, at some 20 µs each, and the sieve is of no use. */
export const MAX_KEYS = 5_000;
/**
 * Bytes of payload that a sieve looks into at most, at 10 to 90 ns each: they may be of any day of its months, and of anybody. An event that would take more than
 * a share of what is left passes unasked, so that large ones leave some for the small.
 */
const MAX_BYTES = 4 * 1024 * 1024;
const BUDGET_SHARES = 16;

/**
 * SQL for a WITH: the keys that pass a sieve, of all that a finite stretch of time has, for {@link passesPrefilter}. It is run where it is first needed,
 * and sees the events that the rest of its statement sees.
 */
export function compilePrefilter(
  { by, filter }: Prefilter,
  range: TimeRange,
  parameters: Parameters,
): string {
  const { key, type, collate, next } = KEYS[by];
  const first = parameters.bind(by === "source" ? prefixOf(filter) : -(2n ** 63n), type);
  // Of whole months: else all events of a key would be read on the way to one of the stretch.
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

/** What every source begins with that a filter matches: so a sieve serves also where there are a million others. */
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

/** SQL: whether an event of some whole days passes a sieve, as a condition that its index serves. */
export function passesPrefilter({ by }: Prefilter, days: readonly [string, string]): string {
  return `${KEYS[by].key} = any (${passedOf(by)}) and ${isWithin("events.day_of(occurred_at)", days)}`;
}

/** SQL: whether a sieve is of use, and no more than so many events fulfil a condition with its {@link passesPrefilter}. No further ones are read. */
export function isPrefilterSelective({ by }: Prefilter, condition: string, limit: string): string {
  const some = `select from events.event where ${condition} order by ${KEYS[by].key} limit ${limit} + 1`;
  return `${passedOf(by)} is not null and (select count(*) from (${some}) as event) <= ${limit}`;
}

import { type ExaminedEvent } from "#core/filter/examine.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { fullTextOf } from "#core/filter/full-text.ts";
import { microsOf } from "#core/filter/time-bounds.ts";
import { type Condition, type Filter, type Operator, type TimeValue } from "#core/filter/tree.ts";

import { allRows, filterByCode, type RowIndexes, within, without } from "./row-indexes.ts";

/** An attribute that groups have a column of. */
export type ColumnName = "type" | "source" | "subject" | "severity" | "tags" | `ext.${string}`;

/** What is read of a group at a time: a column, or which events have a term. */
export type Part = ColumnName | number;

/** An attribute of the events of a group. */
export interface Column {
  /** Of each event: 0 for none, else one more than the place of its value. Of severities these are the numbers. */
  readonly codes: Uint32Array;
  /** The same for all groups of a question; it may grow. */
  readonly values: readonly string[];
}

/** Some events, column by column. */
export interface RowGroup {
  readonly events: number;
  /** The start of their day in microseconds since 1970, and when in it each occurred, the earliest, and the latest. */
  readonly day: bigint;
  readonly times: Float64Array;
  readonly first: number;
  readonly last: number;
  /** Its parts, as far as they were read; undefined where it does not tell. */
  readonly columns: ReadonlyMap<ColumnName, Column | undefined>;
  readonly terms: ReadonlyMap<number, RowIndexes | undefined>;
}

/** A filter that the groups of one question can be asked. */
export interface GroupFilter {
  /** What it looks at: a group must tell of all these. */
  readonly parts: readonly Part[];
  /** Those of some events that match. */
  match(group: RowGroup, among: RowIndexes): RowIndexes;
}

/**
 * Makes a filter ready for groups, asked at `now`; undefined where only the events themselves can tell. It says of every event what `createEvaluator`
 * says, and asks that once for each value that is there.
 */
export function createGroupFilter(filter: Filter | undefined, now: number): GroupFilter | undefined {
  if (filter === undefined) return allOf([]);
  switch (filter.kind) {
    case "and":
    case "or": {
      const inner = filter.of.map((each) => createGroupFilter(each, now));
      if (!inner.every((each) => each !== undefined)) return undefined;
      return filter.kind === "and" ? allOf(inner) : not(allOf(inner.map(not)));
    }
    case "not": {
      const inner = createGroupFilter(filter.of, now);
      return inner && not(inner);
    }
    default:
      return createConditionFilter(filter, now);
  }
}

function allOf(filters: readonly GroupFilter[]): GroupFilter {
  return {
    parts: filters.flatMap(({ parts }) => parts),
    match: (group, among) => filters.reduce((left, each) => each.match(group, left), among),
  };
}

function not(filter: GroupFilter): GroupFilter {
  return { parts: filter.parts, match: (group, among) => without(among, filter.match(group, among)) };
}

function createConditionFilter(condition: Condition, now: number): GroupFilter | undefined {
  if (condition.kind === "text") {
    const { terms, isPlainWord } = fullTextOf(condition.text);
    return isPlainWord ? termFilter(terms[0]!) : undefined;
  }
  const { field } = condition;
  const matches = createEvaluator(condition);
  switch (field.kind) {
    case "string":
      if (field.name !== "type" && field.name !== "source" && field.name !== "subject") return undefined;
      return columnFilter(field.name, (value) => matches(eventWith({ [field.name]: value }), now));
    case "extension":
      return columnFilter(`ext.${field.name}`, (value) =>
        matches(eventWith({ extensions: new Map(value === undefined ? [] : [[field.name, value]]) }), now),
      );
    case "severity":
      return columnFilter("severity", (_, code) =>
        matches(eventWith({}, { severity: () => (code === 0 ? undefined : code) }), now),
      );
    case "tags":
      return columnFilter("tags", (value) =>
        matches(eventWith({}, { tags: () => value?.split(",") ?? [] }), now),
      );
    case "time": {
      if (field.name !== "time" || condition.kind !== "compare") return undefined;
      return timeFilter(condition.op, microsOf(condition.value as TimeValue, now));
    }
    default:
      return undefined;
  }
}

function termFilter(term: number): GroupFilter {
  return {
    parts: [term],
    match: ({ events, terms }, among) =>
      among.length === events ? terms.get(term)! : within(terms.get(term)!, among),
  };
}

function timeFilter(op: Operator, micros: bigint): GroupFilter {
  return {
    parts: [],
    match({ day, times, first, last }, among) {
      // Whole microseconds. Beyond a day it is before all of them, or after, also where a double does not hold it.
      const moment = Number(micros - day);
      const min = op === "<" || op === "<=" ? -Infinity : op === ">" ? moment + 1 : moment;
      const max = op === ">" || op === ">=" ? Infinity : op === "<" ? moment - 1 : moment;
      if (first >= min && last <= max) return among;
      if (last < min || first > max) return allRows(0);
      return among.filter((row) => times[row]! >= min && times[row]! <= max);
    },
  };
}

/** A condition on one column, asked once for each value that it meets; `undefined` and 0 stand for none. */
function columnFilter(
  name: ColumnName,
  matches: (value: string | undefined, code: number) => boolean,
): GroupFilter {
  // Of each code 1 or 0; -1 until it is asked. All groups are read before the first is matched, so none has a code beyond.
  let results: Int8Array | undefined;
  return {
    parts: [name],
    match({ columns }, among) {
      const { codes, values } = columns.get(name)!;
      results ??= new Int8Array(values.length + 1).fill(-1);
      const known = filterByCode(among, codes, results);
      if (known !== undefined) return known;
      for (let at = 0; at < among.length; at += 1) {
        const code = codes[among[at]!]!;
        if (results[code]! < 0) results[code] = matches(values[code - 1], code) ? 1 : 0;
      }
      return filterByCode(among, codes, results)!;
    },
  };
}

/** An event of which a condition asks for nothing but this. */
function eventWith(
  attributes: Partial<ExaminedEvent["stored"]["event"]>,
  own?: Partial<ExaminedEvent>,
): ExaminedEvent {
  return { stored: { event: attributes }, ...own } as ExaminedEvent;
}

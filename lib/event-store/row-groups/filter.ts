import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { type ElementFilter } from "#core/aggregate/plan.ts";
import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "#core/filter/examine.ts";
import { fullTextOf } from "#core/filter/full-text.ts";
import { asList, groupLists } from "#core/filter/lists.ts";
import { microsOf } from "#core/filter/time-bounds.ts";
import {
  type Condition,
  type Filter,
  type Operator,
  type Segment,
  type TimeValue,
} from "#core/filter/tree.ts";
import { ANY_ELEMENT } from "#core/search/terms.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { createCodeTable } from "./dictionary.ts";
import { type ColumnName, hasPart, type Part, type RowGroup } from "./group.ts";
import { type PayloadList } from "./payloads/list-column.ts";
import {
  ERASED,
  isListName,
  isPayloadName,
  type ListName,
  nameOfList,
  nameOfPath,
  type PayloadName,
} from "./payloads/names.ts";
import { matchingUnits, type NumberComparison, numberComparisonOf } from "./payloads/number-range.ts";
import {
  allRows,
  filterByCode,
  type NumberRange,
  filterByRange,
  filterRows,
  type RowIndexes,
  within,
  without,
} from "./row-indexes.ts";

/** A filter compiled for the row groups of one query. */
export interface GroupFilter {
  /** The parts that it reads. A group must have all of them. */
  readonly parts: readonly Part[];
  /** Returns the rows of `among` that match. The result means nothing for rows with an unknown value. */
  match(group: RowGroup, among: RowIndexes): RowIndexes;
}

/**
 * Compiles a filter for row groups, evaluated at `now`; undefined if it needs the events themselves. The result agrees
 * with `createEvaluator`, which it calls once per distinct value.
 */
export function createGroupFilter(filter: Filter | undefined, now: number): GroupFilter | undefined {
  if (filter === undefined) return allOf([]);
  switch (filter.kind) {
    case "and":
    case "or": {
      const list = asList(filter);
      if (list !== undefined) return createConditionFilter(list.of[0], now, list);
      const operands = filter.kind === "or" ? groupLists(filter.of) : filter.of;
      const inner = operands.map((each) => createGroupFilter(each, now));
      if (!inner.every((each) => each !== undefined)) return undefined;
      return filter.kind === "and" ? allOf(inner) : not(allOf(inner.map(not)));
    }
    case "not": {
      const inner = createGroupFilter(filter.of, now);
      return inner && not(inner);
    }
    case "erased":
      return payloadFilter(ERASED, (value) => value === true);
    case "visible": {
      const { tenant, publicTypes } = filter.to;
      return allOf([
        columnFilter(`ext.${TENANT_EXTENSION}`, (value) => value === tenant),
        columnFilter("type", (value) => publicTypes.has(value!)),
      ]);
    }
    case "compare":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      return createConditionFilter(filter, now);
  }
}

/** An element filter, compiled for the row groups of one query. */
export interface ElementSelector {
  /** The columns that it reads. */
  readonly parts: readonly ListName[];
  /** Returns the ascending elements of `among` that match. */
  select(group: RowGroup, among: RowIndexes): RowIndexes;
}

/** Compiles an element filter; undefined if it needs the events themselves. */
export function createElementSelector({ filter, now }: ElementFilter): ElementSelector | undefined {
  const compiled = createGroupFilter(filter, now);
  if (compiled === undefined) return undefined;
  const parts = compiled.parts.filter(isListName);
  // With these starts, each element is a row of its own, so one element must meet all the conditions.
  const starts = allRows(MAX_ELEMENTS + 1);
  return {
    parts,
    select(group, among) {
      const lists = new Map<ListName, PayloadList>();
      for (const name of parts) {
        const { size, values, isDense, unknown, bytes } = group.lists.get(name)!;
        lists.set(name, { size, starts, values, isDense, unknown, bytes });
      }
      return compiled.match({ ...group, lists }, among);
    },
  };
}

/**
 * Returns a function that finds the rows of a group that may match a filter, but have no known value for some of the
 * parts. The filter must be one that {@link createGroupFilter} supports, and the parts must include its own.
 */
export function createUnknownFinder(
  filter: Filter | undefined,
  now: number,
  parts: readonly Part[],
): (group: RowGroup) => RowIndexes {
  const conditions = (filter ? conjunctsOf(filter) : []).map((each) => createGroupFilter(each, now)!);
  return (group) => {
    const all = allRows(group.events);
    const unknownIn = (part: Part): RowIndexes => {
      if (!hasPart(group, part)) return all;
      if (isListName(part)) return group.lists.get(part)!.unknown;
      return isPayloadName(part) ? group.payloads.get(part)!.unknown : allRows(0);
    };
    const isKnown = (part: Part): boolean => unknownIn(part).length === 0;
    if (parts.every(isKnown)) return allRows(0);
    const unknown = without(all, parts.map(unknownIn).reduce(without, all));
    return allOf(conditions.filter((each) => each.parts.every(isKnown))).match(group, unknown);
  };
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

/** @param whole what to evaluate on the condition's field: the condition, or the list that begins with it. */
function createConditionFilter(
  condition: Condition,
  now: number,
  whole: Filter = condition,
): GroupFilter | undefined {
  if (condition.kind === "text") {
    const { terms, isPlainWord } = fullTextOf(condition.text);
    return isPlainWord ? termFilter(terms[0]!) : undefined;
  }
  const { field } = condition;
  const matches = createEvaluator(whole);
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
    case "data":
      return pathFilter(field.path, (event) => matches(event, now), numberComparisonOf(whole));
    case "position":
      return undefined;
  }
}

function pathFilter(
  path: readonly Segment[],
  matches: (event: ExaminedEvent) => boolean,
  comparison: NumberComparison | undefined,
): GroupFilter | undefined {
  const listName = nameOfList(path);
  if (listName !== undefined)
    return listFilter(listName, (value) => matches(eventWith({}, { json: () => payloadWith(path, value) })));
  const name = nameOfPath(path);
  if (name === undefined) return undefined;
  // A payload that has only this path, whose value is replaced for each test.
  const parent: Record<string, JsonNode> = Object.create(null);
  const root = path.slice(0, -1).reduceRight<JsonNode>((inner, each) => ({ [each]: inner }), parent);
  const [event, member] = [eventWith({}, { json: () => root }), path.at(-1) as string];
  const ifMissing = matches(event);
  const matchesValue = (value: JsonNode | undefined): boolean => {
    if (value === undefined) return ifMissing;
    parent[member] = value;
    return matches(event);
  };
  return payloadFilter(name, matchesValue, comparison);
}

/**
 * A condition on a payload column, evaluated once per distinct value. Scaled numbers are compared with a range if the
 * condition is a `comparison`, and are otherwise evaluated once per row.
 */
function payloadFilter(
  name: PayloadName,
  matches: (value: JsonNode | undefined) => boolean,
  comparison?: NumberComparison,
): GroupFilter {
  const rangesByPlaces = new Map<number, NumberRange>();
  return {
    parts: [name],
    match({ payloads }, among) {
      const column = payloads.get(name)!;
      const { codes, values, units } = column;
      if (units !== undefined && comparison !== undefined) {
        const range = rangesByPlaces.getOrInsertComputed(column.places, (places) =>
          matchingUnits(comparison, places),
        );
        return filterByRange(among, units, range);
      }
      if (codes === undefined || among.length < values.length)
        return filterRows(among, (row) => matches(column.valueAt(row)));
      return filterByCode(among, codes, new Int8Array(values.map((value) => Number(matches(value)))))!;
    },
  };
}

/** A payload that has only one value, at a path without indexes. */
function payloadWith(path: readonly Segment[], value: JsonNode): JsonNode {
  return path.reduceRight<JsonNode>(
    (inner, each) => (each === ANY_ELEMENT ? [inner] : { [each]: inner }),
    value,
  );
}

/** A condition that holds if it holds for any value in a list column. It is evaluated once per distinct value of a group. */
function listFilter(name: ListName, matches: (value: JsonNode) => boolean): GroupFilter {
  return {
    parts: [name],
    match({ lists }, among) {
      const { starts, values: column } = lists.get(name)!;
      const test = (value: JsonNode | undefined): boolean => value !== undefined && matches(value);
      const { codes, values } = column;
      const resultsByCode: (boolean | undefined)[] = Array.from({ length: values.length });
      const resultsByNumber = new Map<JsonNode | undefined, boolean>();
      const isMatch = (element: number): boolean =>
        codes === undefined
          ? resultsByNumber.getOrInsertComputed(column.valueAt(element), test)
          : (resultsByCode[codes[element]!] ??= test(values[codes[element]!]));
      return filterRows(among, (row) => {
        for (let element = starts[row]!; element < starts[row + 1]!; element += 1)
          if (isMatch(element)) return true;
        return false;
      });
    },
  };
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
      // In whole microseconds. Rounding affects only times far outside the day, and cannot change their comparison.
      const moment = Number(micros - day);
      const min = op === "<" || op === "<=" ? -Infinity : op === ">" ? moment + 1 : moment;
      const max = op === ">" || op === ">=" ? Infinity : op === "<" ? moment - 1 : moment;
      if (first >= min && last <= max) return among;
      if (last < min || first > max) return allRows(0);
      return filterByRange(among, times, { min, max });
    },
  };
}

/** A condition on one column, evaluated once per distinct value. `undefined` and code 0 mean no value. */
function columnFilter(
  name: ColumnName,
  matches: (value: string | undefined, code: number) => boolean,
): GroupFilter {
  // Per code: 1 or 0, or -1 until evaluated.
  const resultsFor = createCodeTable(Int8Array);
  return {
    parts: [name],
    match({ columns }, among) {
      const { codes, distinct, values } = columns.get(name)!;
      const known = resultsFor(values);
      const isMatch = (code: number): boolean => {
        if (known[code]! < 0) known[code] = matches(code === 0 ? undefined : values.get(code), code) ? 1 : 0;
        return known[code] === 1;
      };
      if (distinct !== undefined && distinct.codes.length < among.length) {
        let matching = 0;
        for (let at = 0; at < distinct.codes.length; at += 1)
          matching += Number(isMatch(distinct.codes[at]!));
        if (matching === 0) return allRows(0);
        if (matching === distinct.codes.length) return among;
      }
      const rows = filterByCode(among, codes, known);
      if (rows !== undefined) return rows;
      for (let at = 0; at < among.length; at += 1) isMatch(codes[among[at]!]!);
      return filterByCode(among, codes, known)!;
    },
  };
}

/** A partial event that has only what one condition reads. */
function eventWith(
  attributes: Partial<ExaminedEvent["stored"]["event"]>,
  overrides?: Partial<ExaminedEvent>,
): ExaminedEvent {
  return { stored: { event: attributes }, ...overrides } as ExaminedEvent;
}

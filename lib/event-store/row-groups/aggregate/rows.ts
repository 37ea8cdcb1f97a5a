import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { arrayOf, groupedArrayOf } from "#core/aggregate/arrays.ts";
import { WHOLE_MINUTES_SINCE } from "#core/aggregate/calendar.ts";
import { type ListColumn, MAX_ELEMENTS, type Positions, type ValueColumn } from "#core/aggregate/columns.ts";
import { type Elements, elementsOf, keepElements } from "#core/aggregate/elements.ts";
import { keyOf } from "#core/aggregate/fields.ts";
import { type Keys } from "#core/aggregate/keys.ts";
import { type AggregatePlan, fieldsOf, type KeyField } from "#core/aggregate/plan.ts";
import { ITEMS_PER_STEP, type Steps } from "#core/aggregate/steps.ts";
import { type JsonNode } from "#core/filter/examine.ts";
import { severityNameOf } from "#core/search/severity.ts";
import { ANY_ELEMENT } from "#core/search/terms.ts";

import { type TimeRange } from "../../time-range.ts";
import { MAX_EVENTS } from "../columns.ts";
import { createCodeTable } from "../dictionary.ts";
import { createElementSelector, type ElementSelector } from "../filter.ts";
import { type ColumnName, millisIn, type Part, type RowGroup, timeRangeOfGroup } from "../group.ts";
import { type PayloadColumn } from "../payloads/column.ts";
import {
  ERASED,
  isListName,
  isPayloadName,
  type ListName,
  nameOfList,
  nameOfPath,
  OFFSET,
  PARTITION,
  type PayloadName,
} from "../payloads/names.ts";
import { type RowIndexes } from "../row-indexes.ts";
import { forEachMinute, type TimePrecision } from "../times.ts";

// Hands the matching rows of a row group to an aggregation. Most of the work is to find each row's key: a column has codes
// for its values, and the aggregation has ids for its keys. For example, to group the rows 0, 2 and 3 by currency:
//
//   the column's values, by code   [missing, "USD", "EUR"]
//   the column's codes, by row     [2, 1, 2, 0]
//   the key ids, by code           [1, not known, 0]     "EUR" came first. No matching row has "USD", so it gets no id.
//   the key ids of the three rows  [0, 0, 1]
//
// So the aggregation is asked once for each value, and every other row costs two array lookups. For a plan that groups by
// the elements of an array, the rows that it gets are the selected elements.

/** The parts of a group that a plan reads; undefined if it has a field that no group stores. */
export function partsOfPlan(plan: AggregatePlan): readonly Part[] | undefined {
  const fields = fieldsOf(plan);
  const names = fields.map(columnNameOf);
  if (!names.every((name) => name !== undefined)) return undefined;
  // The column of an array inside the grouped elements does not say which of them has each value.
  const grouped = groupedArrayOf(plan.groupings);
  if (grouped && fields.some((field) => (arrayOf(field)?.length ?? 0) > grouped.length)) return undefined;
  // Nor does it say whether one of the outer elements has no value, which makes its event missing.
  if (!grouped && fields.some((field) => isNested(field) && !plan.optionalFields?.has(field)))
    return undefined;
  const tested = plan.elementFilter === undefined ? [] : createElementSelector(plan.elementFilter)?.parts;
  if (tested === undefined) return undefined;
  return [...names, ...tested, ERASED, ...(plan.latest ? ([PARTITION, OFFSET] as const) : [])];
}

/** What an aggregation needs of the times of a group, given their range. */
export function timesOfPlan({ plan, keys }: Aggregation, range: TimeRange): TimePrecision {
  if (plan.latest) return "exact";
  const crossesPeriods = keys.some((each) => each.grouping.kind === "period" && !isOnePeriod(each, range));
  if (!crossesPeriods) return "none";
  return range.from >= WHOLE_MINUTES_SINCE ? "minutes" : "exact";
}

function isOnePeriod(keys: Keys, { from, before }: TimeRange): boolean {
  return keys.isOnePeriod(from, before - 1);
}

/** Whether a field is in an array inside another array. */
function isNested(field: KeyField): boolean {
  return field.kind === "data" && field.path.indexOf(ANY_ELEMENT) !== field.path.lastIndexOf(ANY_ELEMENT);
}

/** The column that has a field's values; undefined if no group stores the field. */
function columnNameOf(field: KeyField): ColumnName | PayloadName | ListName | undefined {
  switch (field.kind) {
    case "data":
      return nameOfPath(field.path) ?? nameOfList(field.path);
    case "extension":
      return `ext.${field.name}`;
    case "severity":
      return "severity";
    case "string":
      return (["type", "source", "subject"] as const).find((name) => name === field.name);
  }
}

/** For each grouping, the key ids of the rows that are being added. All queries share these arrays, because a step never pauses. */
const KEY_IDS: Int32Array[] = [];

/** An aggregation of this size stays in the processor's cache, so a whole row group makes a short step. */
const SMALL_BYTES = 512 * 1024;

/** Adds matching rows to an aggregation, in at least one step. The rows must have known values in all the {@link partsOfPlan}. */
export type RowAdder = (group: RowGroup, rows: RowIndexes) => Steps;

/** Creates the adder of an aggregation. */
export function createRowAdder(aggregation: Aggregation): RowAdder {
  const { plan } = aggregation;
  const keyReaders = aggregation.keys.map(createKeyReader);
  while (KEY_IDS.length < keyReaders.length) KEY_IDS.push(new Int32Array(MAX_EVENTS + MAX_ELEMENTS));
  const keyIds = KEY_IDS.slice(0, keyReaders.length);
  const valueNames = plan.fields.map((field) => columnNameOf(field)!);
  const percentileName = plan.percentiles && columnNameOf(plan.percentiles.field);
  const distinctName = plan.distinct && columnNameOf(plan.distinct);
  const listNames = partsOfPlan(plan)!.filter(isListName);
  const isByElement = aggregation.array !== undefined;
  const areKeysOfElements = plan.groupings.map((grouping) => arrayOf(grouping) !== undefined);
  const selector = plan.elementFilter && createElementSelector(plan.elementFilter);
  return function* (group, rows) {
    const columnOf = (name: ColumnName | PayloadName | ListName): ValueColumn | ListColumn => {
      if (!isListName(name)) return valueColumnOf(group, name);
      return isByElement ? group.lists.get(name)!.values : group.lists.get(name)!;
    };
    const columns = {
      values: valueNames.map(columnOf),
      percentileValues: percentileName && columnOf(percentileName),
      distinctValues: distinctName && columnOf(distinctName),
      erased: erasedFlagsOf(group),
      positions: plan.latest ? positionsOf(group) : undefined,
    };
    // The columns of one array have the same elements, except that a column without values may have none.
    const [longest] = listNames.map((name) => group.lists.get(name)!).toSorted((a, b) => b.size - a.size);
    const itemsPerRow = Math.max(1, (longest?.size ?? 0) / group.events);
    const isSmall = aggregation.memory.bytes <= SMALL_BYTES;
    const rowsPerStep = isSmall ? MAX_EVENTS : Math.ceil(ITEMS_PER_STEP / itemsPerRow);
    const isSelected = selector && selectedFlagsOf(selector, group, rows, longest!);
    const elementsIn = (some: RowIndexes): Elements => {
      const all = elementsOf(some, longest!);
      return isSelected === undefined ? all : keepElements(all, isSelected);
    };
    for (let start = 0; start < rows.length; start += rowsPerStep) {
      const some = rows.subarray(start, start + rowsPerStep);
      const { elements, owners } = isByElement ? elementsIn(some) : {};
      for (const [index, readKeys] of keyReaders.entries())
        readKeys(group, areKeysOfElements[index] ? elements! : (owners ?? some), keyIds[index]!);
      aggregation.addRows({ rows: elements ?? some, owners, keyIds, ...columns });
      yield;
    }
    // Finding that no row matches was work too.
    if (rows.length === 0) yield;
  };
}

/** By element: 1 if it is selected. The rows match the query's filter, so each has an element, and their elements ascend. */
function selectedFlagsOf(
  selector: ElementSelector,
  group: RowGroup,
  rows: RowIndexes,
  list: ListColumn,
): Uint8Array {
  const flags = new Uint8Array(list.size + 1);
  for (const element of selector.select(group, elementsOf(rows, list).elements)) flags[element] = 1;
  return flags;
}

function valueColumnOf({ columns, payloads }: RowGroup, name: ColumnName | PayloadName): ValueColumn {
  if (isPayloadName(name)) return payloads.get(name)!;
  const { codes, values } = columns.get(name)!;
  return {
    codes,
    codeBook: values,
    valueAt: (row) => (codes[row] === 0 ? undefined : values.get(codes[row]!)),
  };
}

/** By row: not 0 if the event is erased. Undefined if no event of the group is. */
function erasedFlagsOf({ payloads }: RowGroup): ArrayLike<number> | undefined {
  const { codes, values } = payloads.get(ERASED)!;
  return values.includes(true) ? codes : undefined;
}

function positionsOf(group: RowGroup): Positions {
  const { day, times } = group;
  return { day, times, partitions: integersOf(group, PARTITION), offsets: integersOf(group, OFFSET) };
}

/** By row: the values of a column of integers. The column has them as an array, unless one has over 15 digits. */
function integersOf({ events, payloads }: RowGroup, name: PayloadName): ArrayLike<number> {
  const column = payloads.get(name)!;
  return (
    column.units ?? Float64Array.from({ length: events }, (_, row) => Number(keyOf(column.valueAt(row))))
  );
}

/** Writes the id of the key of `rows[i]` to `keyIds[i]`. For a path with `[*]`, the rows are elements. */
type KeyReader = (group: RowGroup, rows: RowIndexes, keyIds: Int32Array) => void;

function createKeyReader(keys: Keys): KeyReader {
  if (keys.grouping.kind === "period") return createPeriodKeyReader(keys);
  const name = columnNameOf(keys.grouping)!;
  if (isListName(name)) return createPayloadKeyReader(keys, ({ lists }) => lists.get(name)!.values);
  if (isPayloadName(name)) return createPayloadKeyReader(keys, ({ payloads }) => payloads.get(name)!);
  return createAttributeKeyReader(keys, name);
}

function createPeriodKeyReader(keys: Keys): KeyReader {
  return (group, rows, keyIds) => {
    const range = timeRangeOfGroup(group);
    if (isOnePeriod(keys, range)) {
      if (rows.length > 0) keyIds.fill(keys.idOfTime(range.from), 0, rows.length);
    } else if (group.minutes !== undefined && range.from >= WHOLE_MINUTES_SINCE) {
      const midnight = Number(group.day / 1_000n);
      forEachMinute(group.minutes, rows, (minute, start, end) => {
        const id = keys.idOfTime(midnight + minute * 60_000);
        for (let at = start; at < end; at += 1) keyIds[at] = id;
      });
    } else {
      const millisOf = millisIn(group);
      for (let at = 0; at < rows.length; at += 1) keyIds[at] = keys.idOfTime(millisOf(rows[at]!));
    }
  };
}

/** Row groups share the codes of an attribute, so the ids that one group has found also serve the next. */
function createAttributeKeyReader(keys: Keys, name: ColumnName): KeyReader {
  const idsByCodeFor = createCodeTable(Int32Array);
  return ({ columns }, rows, keyIds) => {
    const { codes, values } = columns.get(name)!;
    const idOfCode = (code: number): number => {
      if (code === 0) return keys.idOfValue(undefined);
      return keys.idOfValue(name === "severity" ? severityNameOf(code) : values.get(code));
    };
    readCodedKeys({ codes, idsByCode: idsByCodeFor(values), idOfCode }, rows, keyIds);
  };
}

/** A payload column has codes of its own in each row group, or else plain numbers. */
function createPayloadKeyReader(keys: Keys, columnOf: (group: RowGroup) => PayloadColumn): KeyReader {
  const idsByNumber = new Map<JsonNode | undefined, number>();
  const idOfValue = (value: JsonNode | undefined): number => keys.idOfValue(value);
  const idsByCodeFor = createCodeTable(Int32Array);
  return (group, rows, keyIds) => {
    const column = columnOf(group);
    const { codes, values } = column;
    if (codes === undefined) {
      for (let at = 0; at < rows.length; at += 1)
        keyIds[at] = idsByNumber.getOrInsertComputed(column.valueAt(rows[at]!), idOfValue);
    } else {
      const idsByCode = idsByCodeFor(column.codeBook!);
      readCodedKeys({ codes, idsByCode, idOfCode: (code) => idOfValue(values[code]) }, rows, keyIds);
    }
  };
}

/** A column of codes, and the ids of their keys. */
interface CodedKeys {
  /** By row. */
  readonly codes: ArrayLike<number>;
  /** An id is -1 until a matching row has had the code. */
  readonly idsByCode: Int32Array;
  /** Asks the aggregation, which adds the key if it is new. */
  readonly idOfCode: (code: number) => number;
}

function readCodedKeys(column: CodedKeys, rows: RowIndexes, keyIds: Int32Array): void {
  let done = copyKnownIds(column, rows, keyIds, 0);
  while (done < rows.length) {
    const newCode = column.codes[rows[done]!]!;
    column.idsByCode[newCode] = column.idOfCode(newCode);
    done = copyKnownIds(column, rows, keyIds, done);
  }
}

/**
 * Writes key ids from `rows[start]` on, and returns the index of the first row whose code has no id yet, or else the number
 * of rows. It is a function of its own, because a loop without calls is faster.
 */
function copyKnownIds(
  { codes, idsByCode }: CodedKeys,
  rows: RowIndexes,
  keyIds: Int32Array,
  start: number,
): number {
  const { length } = rows;
  for (let at = start; at < length; at += 1) {
    const id = idsByCode[codes[rows[at]!]!]!;
    if (id < 0) return at;
    keyIds[at] = id;
  }
  return length;
}

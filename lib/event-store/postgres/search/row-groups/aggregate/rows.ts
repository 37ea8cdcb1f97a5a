import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { type ValueColumn } from "#core/aggregate/columns.ts";
import { keyOf, severityKey } from "#core/aggregate/fields.ts";
import { type Keys } from "#core/aggregate/keys.ts";
import { type AggregatePlan, type KeyField } from "#core/aggregate/query.ts";
import { type JsonNode } from "#core/filter/examine.ts";

import { MAX_EVENTS } from "../columns.ts";
import { type ColumnName, millisIn, type Part, type RowGroup } from "../filter.ts";
import { type PayloadColumn } from "../payloads/column.ts";
import { ERASED, isPayloadName, nameOfPath, OFFSET, PARTITION, type PayloadName } from "../payloads/names.ts";
import { type RowIndexes } from "../row-indexes.ts";

/** The parts of a group that a plan reads; undefined if it has a field that no group stores. */
export function partsOfPlan({ groupings, fields, latest }: AggregatePlan): readonly Part[] | undefined {
  const names = [...groupings.filter((each) => each.kind !== "period"), ...fields].map(nameOf);
  if (!names.every((name) => name !== undefined)) return undefined;
  return [...names, ERASED, ...(latest ? ([PARTITION, OFFSET] as const) : [])];
}

function nameOf(field: KeyField): ColumnName | PayloadName | undefined {
  switch (field.kind) {
    case "data":
      return nameOfPath(field.path);
    case "extension":
      return `ext.${field.name}`;
    case "severity":
      return "severity";
    case "string":
      return (["type", "source", "subject"] as const).find((name) => name === field.name);
  }
}

/** For each grouping, the key ids of the rows that are being added. All queries share them, because adding never pauses. */
const KEY_IDS: Int32Array[] = [];

/**
 * Returns a function that adds matching rows to an aggregation. Their groups must all be loaded into one cache already,
 * and the rows must have known values for {@link partsOfPlan}.
 */
export function createRowAdder(aggregation: Aggregation): (group: RowGroup, rows: RowIndexes) => void {
  const { fields, latest } = aggregation.plan;
  const readers = aggregation.keys.map(createKeyReader);
  const keyIds = readers.map((_, level) => (KEY_IDS[level] ??= new Int32Array(MAX_EVENTS)));
  const names = fields.map((field) => nameOf(field)!);
  return (group, rows) => {
    const { day, times, payloads } = group;
    for (const [level, readKeys] of readers.entries()) readKeys(group, rows, keyIds[level]!);
    const erased = payloads.get(ERASED)!;
    const numbers = (name: PayloadName) => numbersOf(payloads.get(name)!, group.events);
    aggregation.addRows({
      rows,
      keyIds,
      values: names.map((name) => valuesOf(group, name)),
      erased: erased.values.length > 1 ? erased.codes : undefined,
      positions: latest
        ? { day, times, partitions: numbers(PARTITION), offsets: numbers(OFFSET) }
        : undefined,
    });
  };
}

/** The values of a column of integers, which are scaled unless one is very large. */
function numbersOf(column: PayloadColumn, length: number): ArrayLike<number> {
  return column.units ?? Float64Array.from({ length }, (_, row) => Number(keyOf(column.valueAt(row))));
}

function valuesOf({ columns, payloads }: RowGroup, name: ColumnName | PayloadName): ValueColumn {
  if (isPayloadName(name)) return payloads.get(name)!;
  const { codes, values } = columns.get(name)!;
  return { valueAt: (row) => (codes[row] === 0 ? undefined : values.get(codes[row]!)) };
}

/** Writes the id of the key of `rows[i]` to `ids[i]`. */
type KeyReader = (group: RowGroup, rows: RowIndexes, ids: Int32Array) => void;

function createKeyReader(keys: Keys): KeyReader {
  const { grouping } = keys;
  if (grouping.kind === "period")
    return (group, rows, ids) => {
      const millisOf = millisIn(group);
      for (let at = 0; at < rows.length; at += 1) ids[at] = keys.idOfTime(millisOf(rows[at]!));
    };
  const name = nameOf(grouping)!;
  if (isPayloadName(name)) return createPayloadKeyReader(keys, name);
  let known: Int32Array | undefined;
  return ({ columns }, rows, ids) => {
    const { codes, values } = columns.get(name)!;
    const valueOf = (code: number): string | undefined =>
      code === 0 ? undefined : name === "severity" ? severityKey(code) : values.get(code);
    readCodes(keys, { codes, valueOf, known: (known ??= new Int32Array(values.size + 1)) }, rows, ids);
  };
}

function createPayloadKeyReader(keys: Keys, name: PayloadName): KeyReader {
  const idsByNumber = new Map<JsonNode | undefined, number>();
  return ({ payloads }, rows, ids) => {
    const column = payloads.get(name)!;
    const { codes, values } = column;
    if (codes !== undefined)
      return readCodes(
        keys,
        { codes, valueOf: (code) => values[code], known: new Int32Array(values.length) },
        rows,
        ids,
      );
    for (let at = 0; at < rows.length; at += 1) {
      const number = column.valueAt(rows[at]!);
      ids[at] = idsByNumber.get(number) ?? idsByNumber.set(number, keys.idOfValue(number)).get(number)!;
    }
  };
}

interface Coded {
  readonly codes: ArrayLike<number>;
  readonly valueOf: (code: number) => JsonNode | undefined;
  /** By code: its key's id plus one, or 0 until a matching row has had it. */
  readonly known: Int32Array;
}

function readCodes(keys: Keys, coded: Coded, rows: RowIndexes, ids: Int32Array): void {
  const { codes, valueOf, known } = coded;
  for (let at = 0; (at = readKnown(coded, rows, ids, at)) < rows.length;) {
    const code = codes[rows[at]!]!;
    known[code] = keys.idOfValue(valueOf(code)) + 1;
  }
}

/** Writes ids from `start` up to the first row whose code is not known, and returns its place. A loop without calls is faster. */
function readKnown({ codes, known }: Coded, rows: RowIndexes, ids: Int32Array, start: number): number {
  const { length } = rows;
  for (let at = start; at < length; at += 1) if ((ids[at] = known[codes[rows[at]!]!]! - 1) < 0) return at;
  return length;
}

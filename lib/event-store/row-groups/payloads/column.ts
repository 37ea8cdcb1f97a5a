import { type CodeBook, MAX_ELEMENTS, type ValueColumn } from "#core/aggregate/columns.ts";
import { free } from "#core/aggregate/memory.ts";
import { MAX_UNITS, placesOf, POWERS } from "#core/aggregate/numbers.ts";
import { FINGERPRINT_BYTES } from "#core/aggregate/values/fingerprint.ts";
import { isDecimal } from "#core/filter/decimal.ts";
import { exactRoot, type JsonNode } from "#core/filter/examine.ts";

import { bytesOf, toUint16s } from "../columns.ts";
import { allRows, type RowIndexes } from "../row-indexes.ts";

// The format of one payload path in events.row_group:
//
// - A header: the kind, the width of an integer in bytes, the decimal places, the number of rows that have the path (two
//   bytes), and the lowest integer (a double).
// - Those rows: nothing if they are all, and otherwise a list or a bitmap, whichever is shorter.
// - An integer for each, less the lowest. It is a scaled number, or else a code: 0 for unknown, or an index plus one.
// - For codes, the distinct values as a JSON array.
//
// No bytes at all mean that no row has the path.

/** Stands for a value that the column does not keep. Only the event can tell what it has there. */
export const UNKNOWN: unique symbol = Symbol("unknown");
/** Stands for every object and array. */
export const NESTED: JsonNode = {};

/** What a column has for a row. */
export type Cell = JsonNode | typeof UNKNOWN;

/** The ascending rows that have a path, and their values. */
export interface Cells {
  readonly rows: readonly number[];
  readonly cells: readonly Cell[];
}

/** With NULLABLE_NUMBERS, the lowest integer stands for null. */
const [CODES, NUMBERS, NULLABLE_NUMBERS] = [0, 1, 2];
const HEADER_BYTES = 13;
const ARRAYS = { 0: Uint8Array, 1: Uint8Array, 2: Uint16Array, 4: Uint32Array, 8: Float64Array } as const;
type Width = keyof typeof ARRAYS;

interface Integers {
  readonly kind: number;
  readonly places: number;
  readonly integers: Float64Array;
  readonly text: string;
}

/** Serializes a column of a group with `events` rows. `textBytes` is the part that its distinct values take. */
export function encodeCells(
  { rows, cells }: Cells,
  events: number,
): { readonly bytes: Buffer; readonly textBytes: number } {
  if (rows.length === 0) return { bytes: Buffer.alloc(0), textBytes: 0 };
  const { kind, places, integers, text } = toScaled(cells) ?? toCodes(cells);
  let [min, max] = [Infinity, -Infinity];
  for (let at = 0; at < integers.length; at += 1) {
    if (integers[at]! < min) min = integers[at]!;
    if (integers[at]! > max) max = integers[at]!;
  }
  for (let at = 0; at < integers.length; at += 1) integers[at]! -= min;
  const width = ([0, 1, 2, 4] as const).find((each) => max - min < 256 ** each) ?? 8;
  const start = HEADER_BYTES + sizeOfRows(rows.length, events);
  const textBytes = Buffer.byteLength(text);
  const bytes = Buffer.allocUnsafe(start + width * rows.length + textBytes).fill(0, 0, start);
  bytes.set([kind, width, places]);
  bytes.writeDoubleLE(min, bytes.writeUInt16LE(rows.length, 3));
  if (start === HEADER_BYTES + 2 * rows.length) bytes.set(bytesOf(new Uint16Array(rows)), HEADER_BYTES);
  else if (rows.length < events) for (const row of rows) bytes[HEADER_BYTES + (row >> 3)]! |= 1 << (row & 7);
  if (width > 0) bytes.set(new Uint8Array(new ARRAYS[width](integers).buffer), start);
  bytes.write(text, bytes.length - textBytes);
  return { bytes, textBytes };
}

function sizeOfRows(count: number, events: number): number {
  return count === events ? 0 : Math.min(2 * count, Math.ceil(events / 8));
}

/** Undefined unless the cells are short numbers, and perhaps nulls. */
function toScaled(cells: readonly Cell[]): Integers | undefined {
  let [kind, places, min, max] = [NUMBERS, 0, Infinity, -Infinity];
  for (const cell of cells) {
    if (cell === null) kind = NULLABLE_NUMBERS;
    else if (typeof cell !== "number" || (places = placesOf(cell, places)) < 0) return undefined;
    else {
      min = Math.min(min, cell);
      max = Math.max(max, cell);
    }
  }
  const power = POWERS[places]!;
  if (min > max || Math.round(Math.max(-min, max) * power) >= MAX_UNITS) return undefined;
  const [integers, ofNull] = [new Float64Array(cells.length), Math.round(min * power) - 1];
  for (let at = 0; at < cells.length; at += 1)
    integers[at] = cells[at] === null ? ofNull : Math.round((cells[at] as number) * power);
  return { kind, places, integers, text: "" };
}

function toCodes(cells: readonly Cell[]): Integers {
  const codes = new Map<Cell, number>([[UNKNOWN, 0]]);
  const integers = new Float64Array(cells.length);
  for (let at = 0; at < cells.length; at += 1)
    integers[at] = codes.get(cells[at]!) ?? codes.set(cells[at]!, codes.size).size - 1;
  const values = [...codes.keys()].slice(1) as JsonNode[];
  const text = values.some(isExact) ? `[${values.map(toJson).join(",")}]` : JSON.stringify(values);
  return { kind: CODES, places: 0, integers, text };
}

function isExact(node: JsonNode): boolean {
  return typeof node === "object" && node !== null && node !== NESTED;
}

function toJson(node: JsonNode): string {
  if (typeof node !== "object" || node === null || !isDecimal(node)) return JSON.stringify(node);
  return `${node.isNegative ? "-" : ""}0.${node.digits || "0"}e${node.exponent}`;
}

/** A column as it is stored, with an entry in `integers` for each of `rows`. */
interface Parsed {
  readonly rows: RowIndexes;
  /** Infinity stands for a number that is null. */
  readonly integers: Float64Array;
  readonly places: number;
  /** By code, with undefined for 0. Undefined for scaled numbers. */
  readonly values: readonly (JsonNode | undefined)[] | undefined;
}

function parse(bytes: Buffer, events: number): Parsed {
  if (bytes.length === 0)
    return { rows: allRows(0), integers: new Float64Array(0), places: 0, values: [undefined] };
  const [kind, width, places] = [bytes[0]!, bytes[1] as Width, bytes[2]!];
  const [count, min] = [bytes.readUInt16LE(3), bytes.readDoubleLE(5)];
  const start = HEADER_BYTES + sizeOfRows(count, events);
  const end = start + width * count;
  const rows = count === events ? allRows(events) : parseRows(bytes.subarray(HEADER_BYTES, start), count);
  const integers = new Float64Array(count);
  integers.set(new ARRAYS[width](new Uint8Array(bytes.subarray(start, end)).buffer));
  for (let at = 0; at < count; at += 1)
    integers[at] = kind === NULLABLE_NUMBERS && integers[at] === 0 ? Infinity : integers[at]! + min;
  if (kind !== CODES) return { rows, integers, places, values: undefined };
  return { rows, integers, places, values: [undefined, ...parseValues(bytes.toString("utf8", end))] };
}

/** A JSON array of strings that have up to 12 ASCII characters and no escapes. */
const SHORT_STRINGS = /^\["[ !#-[\]-~]{0,12}(?:","[ !#-[\]-~]{0,12})*"\]$/;

function parseValues(json: string): readonly JsonNode[] {
  // JSON.parse enters short strings in V8's table of unique strings. A million cached ids there add 30 ms to each full
  // garbage collection.
  if (SHORT_STRINGS.test(json)) return json.slice('["'.length, -'"]'.length).split('","');
  return exactRoot({ json, root: JSON.parse(json) }) as readonly JsonNode[];
}

function parseRows(bytes: Buffer, count: number): RowIndexes {
  if (bytes.length === 2 * count) return toUint16s(bytes);
  const rows = new Uint16Array(count);
  let found = 0;
  for (let row = 0; row < 8 * bytes.length && found < count; row += 1) {
    rows[found] = row;
    found += (bytes[row >> 3]! >> (row & 7)) & 1;
  }
  if (found < count)
    throw new Error("A payload column is damaged: its bitmap has fewer rows than its header says.");
  return rows;
}

/**
 * The cells of some rows of a serialized column.
 *
 * @param newRows For each of the group's rows, its index in the result, or -1 to leave it out.
 */
export function pickCells(bytes: Buffer, newRows: Int32Array): Cells {
  const { rows: all, integers, places, values } = parse(bytes, newRows.length);
  const [rows, cells]: [number[], Cell[]] = [[], []];
  for (let at = 0; at < all.length; at += 1) {
    if (newRows[all[at]!] === -1) continue;
    const integer = integers[at]!;
    const cell = values === undefined ? unscaled(integer, places) : values[integer];
    rows.push(newRows[all[at]!]!);
    cells.push(cell === undefined ? UNKNOWN : typeof cell === "object" && isNested(cell) ? NESTED : cell);
  }
  return { rows, cells };
}

function isNested(node: object | null): boolean {
  return node !== null && !isDecimal(node);
}

function unscaled(units: number, places: number): number | null {
  return units === Infinity ? null : units / POWERS[places]!;
}

function fitFloat32(numbers: Float64Array): boolean {
  for (let at = 0; at < numbers.length; at += 1) if (Math.fround(numbers[at]!) !== numbers[at]) return false;
  return true;
}

const NO_CODES = new Uint8Array(MAX_ELEMENTS + 1);
const NO_ROWS = allRows(0);
/** The memory of a column's objects, besides the elements of its arrays. */
const COLUMN_BYTES = 600;
/** What V8 takes for an array's element, for a number or a string's header, and for a Decimal with the slice of its digits. */
const HEAP_BYTES = { element: 8, header: 16, decimal: 96 };
/** V8 keeps a string in two bytes for each character if it has one of these. */
const BEYOND_LATIN_1 = /[\u0100-\uffff]/;

/** The memory that a decoded value takes in the JavaScript heap. */
function sizeOfValue(value: JsonNode | undefined): number {
  const { element, header, decimal } = HEAP_BYTES;
  if (typeof value === "string") return element + sizeOfString(value);
  if (typeof value === "object" && value !== null && isDecimal(value))
    return element + decimal + sizeOfString(value.digits);
  return element + header;
}

function sizeOfString(text: string): number {
  const characterBytes = BEYOND_LATIN_1.test(text) ? 2 * text.length : text.length;
  return HEAP_BYTES.header + 8 * Math.ceil(characterBytes / 8);
}

/** One payload path of a group's events, by row. It has either `units` or `codes`, in the smaller type if that holds them exactly. */
export class PayloadColumn implements ValueColumn {
  /** The scaled numbers. NaN is a missing value, and Infinity is null. */
  readonly units: Float32Array | Float64Array | undefined;
  readonly places: number;
  /** The index of each row's value in `values`. */
  readonly codes: Uint8Array | Uint16Array | undefined;
  readonly values: readonly (JsonNode | undefined)[];
  readonly codeBook: CodeBook | undefined;
  /** The rows whose value is not kept. They read as missing, so they must not be used. */
  readonly unknown: RowIndexes;
  /** Whether every row has the path. */
  readonly isDense: boolean;
  /** About the memory that it takes, once a distinct count has added its values' fingerprints. */
  readonly bytes: number;

  /**
   * Decodes a column of a group with `events` rows.
   *
   * @param length The number of rows that can be read. Those beyond `events` have no value.
   */
  constructor(bytes: Buffer, events: number, length: number = events) {
    const { rows, integers, places, values } = parse(bytes, events);
    const unknown: number[] = [];
    if (values === undefined) {
      this.units = new (fitFloat32(integers) ? Float32Array : Float64Array)(length).fill(NaN);
      for (let at = 0; at < rows.length; at += 1) this.units[rows[at]!] = integers[at]!;
    } else {
      this.codes =
        rows.length === 0 ? NO_CODES : new (values.length <= 256 ? Uint8Array : Uint16Array)(length);
      for (let at = 0; at < rows.length; at += 1)
        if ((this.codes[rows[at]!] = integers[at]!) === 0) unknown.push(rows[at]!);
    }
    this.places = places;
    this.isDense = rows.length === events;
    this.values = values ?? [];
    this.codeBook = values && { size: values.length - 1 };
    this.unknown = unknown.length === 0 ? NO_ROWS : new Uint16Array(unknown);
    const rowBytes = rows.length === 0 ? 0 : (this.units ?? this.codes!).byteLength;
    const valueBytes = this.values.reduce<number>(
      (sum, value) => sum + sizeOfValue(value) + FINGERPRINT_BYTES,
      0,
    );
    this.bytes = COLUMN_BYTES + rowBytes + this.unknown.byteLength + valueBytes;
  }

  /** Frees the memory of its rows. It cannot be used afterwards. */
  free(): void {
    if (this.codes !== NO_CODES) free(this.units ?? this.codes!);
  }

  valueAt(row: number): JsonNode | undefined {
    if (this.codes !== undefined) return this.values[this.codes[row]!];
    const units = this.units![row]!;
    return Number.isNaN(units) ? undefined : unscaled(units, this.places);
  }
}

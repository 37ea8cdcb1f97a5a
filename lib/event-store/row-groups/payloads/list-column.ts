import { type ListColumn } from "#core/aggregate/columns.ts";

import { bytesOf, MAX_EVENTS, toUint16s } from "../columns.ts";
import { allRows, type RowIndexes } from "../row-indexes.ts";
import { type Cells, encodeCells, PayloadColumn, pickCells } from "./column.ts";

// The format of one path with `[*]` in events.row_group. It numbers the elements of all the group's events, so two paths
// through one array have the same element at the same index:
//
//   the events' lines                  [{sku: a, n: 1}, {n: 2}]   []   [{sku: b, n: 3}]
//   the lengths, by row                2                          -    1
//   lines[*].sku, by element           a, -                            b
//   lines[*].n, by element             1, 2                            3
//
// - A header of three two-byte numbers: the elements, the unknown rows, and the bytes of the lengths.
// - The unknown rows, in two bytes each. The column may lack some or all of their elements.
// - The lengths, as a payload column.
// - The values, as a payload column whose rows are the elements.
//
// Everything before the values is the layout, which is the same in all the columns of one array. With several `[*]`, the
// elements are those of the last.

const HEADER = { size: 0, unknownRows: 2, lengthBytes: 4, bytes: 6 } as const;

/** An event with more elements at one path is unknown there, so that a few events cannot fill a column. */
export const MAX_EVENT_ELEMENTS = 1_000;

/** Which elements belong to which rows. */
export interface Layout {
  /** The ascending rows that have elements. */
  readonly rows: readonly number[];
  /** How many elements each of those has. */
  readonly lengths: readonly number[];
  /** Ascending. */
  readonly unknown: readonly number[];
}

/** The number of a layout's elements. */
export function sizeOf({ lengths }: Layout): number {
  return lengths.reduce((sum, length) => sum + length, 0);
}

/** Serializes the start of a list column of a group with `events` rows. Alone, it is a column without values. */
export function encodeLayout(layout: Layout, events: number): Buffer {
  const lengths = encodeCells({ rows: layout.rows, cells: layout.lengths }, events).bytes;
  const header = Buffer.alloc(HEADER.bytes);
  header.writeUInt16LE(sizeOf(layout), HEADER.size);
  header.writeUInt16LE(layout.unknown.length, HEADER.unknownRows);
  header.writeUInt16LE(lengths.length, HEADER.lengthBytes);
  return Buffer.concat([header, bytesOf(Uint16Array.from(layout.unknown)), lengths]);
}

/** A list column before it is serialized. The rows of its values are elements. */
export interface ListCells {
  readonly layout: Layout;
  readonly values: Cells;
}

/** Serializes a list column of a group with `events` rows. */
export function encodeList({ layout, values }: ListCells, events: number): Buffer {
  return Buffer.concat([encodeLayout(layout, events), encodeCells(values, sizeOf(layout)).bytes]);
}

const NO_STARTS = new Uint16Array(MAX_EVENTS + 1);

interface Parsed extends Pick<ListColumn, "size" | "starts"> {
  readonly unknown: RowIndexes;
  readonly valueBytes: Buffer;
}

function parse(bytes: Buffer, events: number): Parsed {
  const size = countElements(bytes);
  const lengthsStart = HEADER.bytes + 2 * bytes.readUInt16LE(HEADER.unknownRows);
  const valuesStart = lengthsStart + bytes.readUInt16LE(HEADER.lengthBytes);
  const unknown = toUint16s(bytes.subarray(HEADER.bytes, lengthsStart));
  const valueBytes = bytes.subarray(valuesStart);
  if (size === 0) return { size, starts: NO_STARTS, unknown, valueBytes };
  const lengths = new PayloadColumn(bytes.subarray(lengthsStart, valuesStart), events).units!;
  const starts = new Uint16Array(events + 1);
  for (let row = 0; row < events; row += 1) starts[row + 1] = starts[row]! + (lengths[row]! || 0);
  if (starts[events] !== size)
    throw new Error("A list column is damaged: its rows have other elements than its header says.");
  return { size, starts, unknown, valueBytes };
}

/** The number of elements in a serialized list column. */
export function countElements(bytes: Buffer): number {
  return bytes.readUInt16LE(HEADER.size);
}

/**
 * The layout and the values of some rows of a serialized list column.
 *
 * @param newRows For each of the group's rows, its index in the result, or -1 to leave it out.
 */
export function pickList(bytes: Buffer, newRows: Int32Array): ListCells {
  const { size, starts, unknown, valueBytes } = parse(bytes, newRows.length);
  const rows: number[] = [];
  const lengths: number[] = [];
  const newElements = new Int32Array(size).fill(-1);
  let kept = 0;
  for (let row = 0; row < newRows.length; row += 1) {
    const start = starts[row]!;
    const end = starts[row + 1]!;
    if (newRows[row] === -1 || start === end) continue;
    rows.push(newRows[row]!);
    lengths.push(end - start);
    for (let element = start; element < end; element += 1) {
      newElements[element] = kept;
      kept += 1;
    }
  }
  const keptUnknown = Array.from(unknown, (row) => newRows[row]!).filter((row) => row !== -1);
  return { layout: { rows, lengths, unknown: keptUnknown }, values: pickCells(valueBytes, newElements) };
}

/** The memory of a list's objects, besides its values and the elements of its arrays. */
const LIST_BYTES = 600;

/** One path with `[*]` of a group's events. If no element has the path, it may have no elements at all. */
export class PayloadList implements ListColumn {
  readonly size: number;
  readonly starts: Uint16Array;
  readonly values: PayloadColumn;
  readonly isDense: boolean;
  /** The rows of the events with an element or a value that is not kept. They must not be used. */
  readonly unknown: RowIndexes;
  /** About the memory that it takes. */
  readonly bytes: number;

  /** Decodes a list column of a group with `events` rows. */
  constructor(bytes: Buffer, events: number) {
    const { size, starts, unknown, valueBytes } = parse(bytes, events);
    this.size = size;
    this.starts = starts;
    this.values = new PayloadColumn(valueBytes, size, size + 1);
    this.isDense = this.values.isDense;
    this.unknown = withOwnersOf(this.values.unknown, unknown, starts, events);
    const startBytes = size === 0 ? 0 : starts.byteLength;
    this.bytes = LIST_BYTES + startBytes + this.unknown.byteLength + this.values.bytes;
  }
}

/** Some rows, together with the rows that have some ascending elements. */
function withOwnersOf(
  elements: RowIndexes,
  rows: RowIndexes,
  starts: Uint16Array,
  events: number,
): RowIndexes {
  if (elements.length === 0) return rows;
  const isIncluded = new Uint8Array(events);
  for (const row of rows) isIncluded[row] = 1;
  let owner = 0;
  for (const element of elements) {
    while (starts[owner + 1]! <= element) owner += 1;
    isIncluded[owner] = 1;
  }
  return allRows(events).filter((row) => isIncluded[row] === 1);
}

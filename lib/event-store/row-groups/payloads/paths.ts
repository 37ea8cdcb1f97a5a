import { isDecimal } from "#core/filter/decimal.ts";
import { type JsonNode } from "#core/filter/examine.ts";
import { type Segment } from "#core/filter/tree.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type Cell, type Cells, encodeCells, NESTED, UNKNOWN } from "./column.ts";

// What the builders of payload columns and of list columns share. What exceeds one of their limits is marked as unknown, so
// that a query reads those events instead.

/** The limit on the names in a nested object. It keeps one whose names are ids from using up a group's paths. */
export const MAX_MEMBERS = 256;
/** The limit on the characters of a string, and on the digits of a number. */
const MAX_LENGTH = 64;

/** The values that a group's events have at one path. In a path with `[*]`, the rows are the array's elements. */
export class Path implements Cells {
  readonly rows: number[] = [];
  readonly cells: Cell[] = [];
  readonly segments: readonly Segment[];
  members: Map<string, Path> | undefined;

  constructor(segments: readonly Segment[] = []) {
    this.segments = segments;
  }

  add(row: number, cell: Cell): void {
    this.rows.push(row);
    this.cells.push(cell);
  }

  /** Adds cells whose rows are counted from `firstRow`. */
  addAll({ rows, cells }: Cells, firstRow = 0): void {
    for (let at = 0; at < rows.length; at += 1) this.add(firstRow + rows[at]!, cells[at]!);
  }
}

/** A group's serialized payload or list columns, and the rows that a new group takes from them. */
export interface PickedColumns {
  readonly columns: ReadonlyMap<string, Buffer>;
  /** For each of the group's rows, its index in the new group, or -1. A later group's indexes are higher. */
  readonly newRows: Int32Array;
}

/** The names of the columns that any of the groups has. */
export function namesIn(picked: readonly PickedColumns[]): ReadonlySet<string> {
  return new Set(picked.flatMap(({ columns }) => [...columns.keys()]));
}

/** Whether a value is a JSON object. */
export function isObject(node: JsonNode): node is Readonly<Record<string, JsonNode>> {
  return typeof node === "object" && node !== null && !Array.isArray(node) && !isDecimal(node);
}

/** What a column keeps of a value. */
export function cellOf(node: JsonNode): Cell {
  if (typeof node === "string") return node.length > MAX_LENGTH ? UNKNOWN : node;
  if (typeof node !== "object" || node === null) return node;
  if (!isDecimal(node)) return NESTED;
  return node.digits.length > MAX_LENGTH ? UNKNOWN : node;
}

/**
 * Serializes paths. If their distinct values exceed `textBytes`, the paths that take the most for each row, such as ids, lose theirs.
 *
 * @param sizeOf The number of all rows, including those that lack the path.
 */
export async function encodePaths(
  paths: Iterable<Path>,
  sizeOf: (path: Path) => number,
  textBytes: number,
): Promise<ReadonlyMap<Path, Buffer>> {
  const encoded: (ReturnType<typeof encodeCells> & { readonly path: Path })[] = [];
  await forEachInTurns(paths, undefined, (path) =>
    encoded.push({ path, ...encodeCells(path, sizeOf(path)) }),
  );
  encoded.sort((a, b) => a.textBytes / a.path.rows.length - b.textBytes / b.path.rows.length);
  const columns = new Map<Path, Buffer>();
  let left = textBytes;
  await forEachInTurns(encoded, undefined, ({ path, bytes, textBytes: needed }) => {
    const fits = needed <= left;
    if (fits) left -= needed;
    columns.set(path, fits ? bytes : encodeUnknown(path.rows, sizeOf(path)));
  });
  return columns;
}

/** A column in which some rows have a value that it does not keep. */
export function encodeUnknown(rows: readonly number[], events: number): Buffer {
  return encodeCells({ rows, cells: rows.map(() => UNKNOWN) }, events).bytes;
}

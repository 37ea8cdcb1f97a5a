import { type Batch, GAP, type ListColumn, MAX_ELEMENTS, type ValueColumn } from "./columns.ts";

// Turns rows of events into rows of their elements, so that the code for plain columns can add them. For example:
//
//   starts, by row        0  2  2  3      row 0 has the elements 0 and 1, row 1 has none, and row 2 has element 2
//   the rows to add       0  2
//   their elements        0  1  2
//   the elements' rows    0  0  2
//
// All aggregations share the arrays below, which is safe because a batch is added without a pause.

/** Room for every element, and for as many events without one. */
const CAPACITY = 2 * MAX_ELEMENTS;
const ELEMENTS = new Uint16Array(CAPACITY);
const OWNERS = new Uint16Array(CAPACITY);
const INDEXES = new Int32Array(CAPACITY);
const GAPS = new Uint8Array(CAPACITY);

/** The sum, percentiles or distinct count of a field. */
interface Statistic {
  addColumn(batch: Batch, column: ValueColumn): void;
}

/**
 * Adds the values of a batch's rows to a statistic, and marks their gaps. A row is missing if it has no elements, or one has no value.
 *
 * @param isOptional makes a row missing only if none of its elements has a value.
 */
export function addColumn(
  statistic: Statistic,
  batch: Batch,
  column: ValueColumn | ListColumn,
  isOptional: boolean,
): void {
  if (!("starts" in column)) return statistic.addColumn(batch, column);
  const count = listValues(batch, column, isOptional ? 0 : GAP.missing);
  const gaps = GAPS.subarray(0, count).fill(0);
  const rows = ELEMENTS.subarray(0, count);
  statistic.addColumn({ groupCount: batch.groupCount, rows, indexes: INDEXES, gaps }, column.values);
  for (let at = 0; at < count; at += 1) if (GAPS[at] !== 0) batch.gaps[OWNERS[at]!]! |= GAPS[at]!;
}

/** Lists the elements that have a value, with their groups and their events' places in the batch. Returns their number. */
function listValues(
  { rows, indexes, gaps }: Batch,
  { starts, values, isDense }: ListColumn,
  gapWithoutValue: number,
): number {
  const { length } = rows;
  let count = 0;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    const group = indexes[at]!;
    const end = starts[row + 1]!;
    const countBefore = count;
    for (let element = starts[row]!; element < end; element += 1) {
      if (!isDense && values.valueAt(element) === undefined) {
        gaps[at]! |= gapWithoutValue;
        continue;
      }
      ELEMENTS[count] = element;
      INDEXES[count] = group;
      OWNERS[count] = at;
      count += 1;
    }
    gaps[at]! |= GAP.missing * +(count === countBefore);
  }
  return count;
}

/** The elements of some events, and the row of each one's event. */
export interface Elements {
  readonly elements: Uint16Array;
  readonly owners: Uint16Array;
}

/**
 * Lists the elements of some rows, for a plan that groups by them. An event without any gets the index after the last element,
 * which has no value in any column. The result is valid until the next call of a function in this file.
 */
export function elementsOf(rows: ArrayLike<number>, { starts, size }: ListColumn): Elements {
  const { length } = rows;
  let count = 0;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    const start = starts[row]!;
    const end = starts[row + 1]!;
    if (start === end) {
      ELEMENTS[count] = size;
      OWNERS[count] = row;
      count += 1;
    }
    for (let element = start; element < end; element += 1) {
      ELEMENTS[count] = element;
      OWNERS[count] = row;
      count += 1;
    }
  }
  return { elements: ELEMENTS.subarray(0, count), owners: OWNERS.subarray(0, count) };
}

/**
 * Narrows the result of {@link elementsOf}, which is not valid afterwards.
 *
 * @param isKept By element: 1 to keep it, or else 0.
 */
export function keepElements({ elements, owners }: Elements, isKept: Uint8Array): Elements {
  const { length } = elements;
  let count = 0;
  for (let at = 0; at < length; at += 1) {
    const element = elements[at]!;
    // The next element overwrites this one, unless the list grows to include it.
    ELEMENTS[count] = element;
    OWNERS[count] = owners[at]!;
    count += isKept[element]!;
  }
  return { elements: ELEMENTS.subarray(0, count), owners: OWNERS.subarray(0, count) };
}

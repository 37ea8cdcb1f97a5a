import { free, grown, type Memory } from "../memory.ts";
import { PairTable } from "./pair-table.ts";

// A grid has a row for each value, in the order in which the values appear, and a column for each group. After the pairs
// (group 0, 2.5), (group 1, 7) and (group 1, 2.5), these cells have been handed out:
//
//                 group 0   group 1   …   group 127
//   row 0: 2.5    cell 0    cell 1
//   row 1: 7                cell 129

/** A grid has a column for each of this many groups. */
export const GRID_GROUPS = 128;
/** A grid has a row for each of this many values. */
const GRID_VALUES = 32_768;

/**
 * One byte for each pair of a group and a value, but only for the first groups and the first values. Most aggregations have
 * few groups and repeat their values. For those, a grid is several times faster than a {@link PairTable}, because it stays
 * in the processor's cache.
 */
export class Grid {
  /** Gives each value the index of its row. Every value is stored with the group 0, because all groups share a row. */
  readonly rows: PairTable;
  /** The cell of a pair is at `row * GRID_GROUPS + group`. The array is replaced when the grid grows. */
  cells: Uint8Array<ArrayBuffer> = new Uint8Array(0);
  readonly #memory: Memory;

  constructor(memory: Memory) {
    this.#memory = memory;
    this.rows = new PairTable(memory, GRID_VALUES);
  }

  /** The index of a pair's cell, or -1 if the pair has none. A pair always gets the same answer. */
  cellOf(group: number, value: number): number {
    const row = this.rows.findOrAdd(0, value);
    if (row < 0 || group >= GRID_GROUPS) return -1;
    const cell = row * GRID_GROUPS + group;
    if (cell >= this.cells.length) this.#grow();
    return cell;
  }

  /** Frees the memory. The grid cannot be used afterwards. */
  free(): void {
    this.rows.free();
    free(this.cells);
  }

  #grow(): void {
    const length = this.rows.values.length * GRID_GROUPS;
    this.#memory.add(length - this.cells.length);
    this.cells = grown(this.cells, length);
  }
}

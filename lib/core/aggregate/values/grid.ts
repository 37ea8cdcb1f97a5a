import { free, grown, type Memory } from "../memory.ts";
import { PairTable } from "./pair-table.ts";

/** A grid has a column for each of this many groups. */
export const GRID_GROUPS = 128;
const GRID_VALUES = 32_768;

/**
 * One byte for each pair of one of the first groups and one of the first values to appear. Most questions have few groups
 * and repeat their values. For those, a grid is several times faster than a {@link PairTable}, because it stays in the
 * processor's cache.
 */
export class Grid {
  /** Numbers the values, each as a pair with the group 0. */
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
    const row = this.rows.indexOf(0, value);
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

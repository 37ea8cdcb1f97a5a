import { type JsonNode } from "../../filter/examine.ts";
import { type Batch, GAP, type ValueColumn } from "../columns.ts";
import { AggregateLimitError, MAX_PAIRS } from "../limits.ts";
import { type Memory } from "../memory.ts";
import { ITEMS_PER_STEP, type Steps } from "../steps.ts";
import { fingerprintOf, fingerprintsOf, NO_VALUE } from "./fingerprint.ts";
import { Grid } from "./grid.ts";
import { PairTable } from "./pair-table.ts";
import { SeenCodes } from "./seen-codes.ts";

/**
 * Counts the different values of a field in each group, and in all groups together. It remembers each pair of a group and
 * a value's fingerprint: in a grid if that has a cell for the pair, and otherwise in a table. If group 0 has ann and bob,
 * and group 1 has ann, there are three pairs, the counts are 2 and 1, and the total is 2.
 *
 * Adding throws AggregateLimitError if there are too many pairs.
 */
export class Distinct {
  /** Whether the values of erased events count, because erasure keeps the field. */
  readonly readsErased: boolean;
  readonly #grid: Grid;
  readonly #table: PairTable;
  readonly #seen: SeenCodes;
  /** By the index of a group. */
  readonly #counts: number[] = [];
  #pairs = 0;

  constructor(memory: Memory, readsErased: boolean) {
    this.readsErased = readsErased;
    this.#grid = new Grid(memory);
    this.#table = new PairTable(memory);
    this.#seen = new SeenCodes(memory);
  }

  /** Makes room for the next group. */
  addGroup(): void {
    this.#counts.push(0);
  }

  /** Adds a value, and returns its {@link GAP} bits. */
  add(group: number, value: JsonNode | undefined): number {
    return this.#addFingerprint(group, fingerprintOf(value));
  }

  /** Adds the values of a batch's rows, and marks their gaps. */
  addColumn({ rows, indexes, gaps, groupCount }: Batch, column: ValueColumn): void {
    const { codes, codeBook } = column;
    const fingerprintsByCode = codeBook && fingerprintsOf(codeBook);
    const seen = this.#seen.entriesOf(codeBook, groupCount);
    const gapsToSkip = this.readsErased ? 0 : GAP.erased;
    for (let at = 0; at < rows.length; at += 1) {
      if ((gaps[at]! & gapsToSkip) !== 0) continue;
      const row = rows[at]!;
      const group = indexes[at]!;
      const code = codes === undefined ? 0 : codes[row]!;
      const hasEntry = code < seen.length;
      if (hasEntry && (seen[code]! & (1 << group)) !== 0) continue;
      let fingerprint = fingerprintsByCode === undefined ? NaN : fingerprintsByCode[code]!;
      if (Number.isNaN(fingerprint)) {
        fingerprint = fingerprintOf(column.valueAt(row));
        if (fingerprintsByCode !== undefined) fingerprintsByCode[code] = fingerprint;
      }
      if (hasEntry && fingerprint !== NO_VALUE) seen[code]! |= 1 << group;
      gaps[at]! |= this.#addFingerprint(group, fingerprint);
    }
  }

  /** Computes the total, and frees the pairs. Nothing can be added afterwards. */
  *finish(): Steps {
    const hasOneGroup = this.#counts.length === 1;
    const total = hasOneGroup ? this.#pairs : yield* this.#countValues();
    this.#counts.push(total);
    this.free();
  }

  /** Frees the pairs. Nothing can be added afterwards. */
  free(): void {
    this.#table.free();
    this.#grid.free();
    this.#seen.free();
  }

  /** The count of a group. The index after the last group stands for all together. Call {@link finish} first. */
  countOf(group: number): number {
    return this.#counts[group]!;
  }

  /**
   * Counts the different values of all groups together. Each value in the table gets a row of the grid while there is room.
   * The other values go back into the emptied table, all with the group 0, so that it keeps each value only once.
   */
  *#countValues(): Steps<number> {
    const table = this.#table;
    const { rows } = this.#grid;
    const pairsInTable = table.size;
    table.clear();
    for (let index = 0; index < pairsInTable; index += 1) {
      const fingerprint = table.values[index]!;
      const row = rows.findOrAdd(0, fingerprint);
      if (row < 0) table.findOrAdd(0, fingerprint);
      if (index % ITEMS_PER_STEP === 0) yield;
    }
    return rows.size + table.size;
  }

  #addFingerprint(group: number, fingerprint: number): number {
    if (fingerprint === NO_VALUE) return GAP.missing;
    const cell = this.#grid.cellOf(group, fingerprint);
    // This is 0 or 1 instead of a branch, because the processor cannot predict whether a pair is new.
    let added: number;
    if (cell >= 0) {
      const { cells } = this.#grid;
      added = 1 - cells[cell]!;
      cells[cell] = 1;
    } else {
      const sizeBefore = this.#table.size;
      this.#table.findOrAdd(group, fingerprint);
      added = this.#table.size - sizeBefore;
    }
    this.#counts[group]! += added;
    this.#pairs += added;
    if (this.#pairs > MAX_PAIRS) throw new AggregateLimitError("pairs");
    return 0;
  }
}

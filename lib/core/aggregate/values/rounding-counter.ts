import { AggregateLimitError, MAX_PAIRS } from "../limits.ts";
import { free, grown, type Memory } from "../memory.ts";
import { ITEMS_PER_STEP, type Steps } from "../steps.ts";
import { PairTable } from "./pair-table.ts";

// Counts how often each number occurs in each group. When there are too many different pairs, it drops the numbers' low
// bits, so that neighbours merge: with 4 bits, 100, 101 and 103 all count as 100.
//
// Rounding all pairs at once would block the thread. So they wait in the table's own arrays, and each later addition
// counts a few of them again. Meanwhile, new numbers queue behind them:
//
//   | counted again | free | waiting | free |
//   0           table.size  next     end

/** The bits of a double's fraction that are kept: all at first, and fewer each time there are too many pairs. */
const PRECISIONS = [52, 14, 10, 7, 4];
/** The queue grows by at most a fifteenth for each precision, for which a full table has room. */
const RECOUNTS_PER_ADDITION = 16;
/** The high half of a double has this many bits of its fraction. */
const HIGH_FRACTION_BITS = 20;

const DOUBLE = new Float64Array(1);
const HALVES = new Int32Array(DOUBLE.buffer);

/** Counts pairs of a group's index and a number. Adding throws AggregateLimitError if even rounding leaves too many. */
export class RoundingCounter {
  readonly table: PairTable;
  /** By the index of a pair in the table. */
  counts: Float64Array<ArrayBuffer> = new Float64Array(0);
  readonly #memory: Memory;
  /** An index in {@link PRECISIONS}. */
  #level = 0;
  #next = 0;
  #end = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
    this.table = new PairTable(memory);
  }

  /** The bound on the relative error of {@link shorten}, or 0 if nothing was rounded. */
  get error(): number {
    return this.#level === 0 ? 0 : 2 ** -PRECISIONS[this.#level]!;
  }

  add(group: number, number: number, count: number): void {
    if (this.#next === this.#end) return this.#count(group, number, count);
    this.table.groups[this.#end] = group;
    this.table.values[this.#end] = number;
    this.counts[this.#end] = count;
    this.#end += 1;
    this.#recount(RECOUNTS_PER_ADDITION);
  }

  /** Counts the pairs that still wait. The table is complete only after this. */
  *finish(): Steps {
    while (this.#next < this.#end) yield this.#recount(ITEMS_PER_STEP);
  }

  /** A number with few digits that is rounded to the same number as this one. */
  shorten(number: number): number {
    if (this.#level === 0) return number;
    const rounded = this.#round(number);
    const near = rounded * (1 + this.error / 4);
    for (let digits = 1; ; digits += 1) {
      const candidate = Number(near.toPrecision(digits));
      if (this.#round(candidate) === rounded) return candidate;
    }
  }

  /** Frees the memory. Only {@link error} and {@link shorten} can be used afterwards. */
  free(): void {
    this.table.free();
    free(this.counts);
  }

  #count(group: number, number: number, count: number): void {
    const { table } = this;
    const { size } = table;
    const index = table.indexOf(group, this.#round(number));
    if (index === this.counts.length) {
      const { length } = table.values;
      this.#memory.add((Math.min(length, MAX_PAIRS) - index) * Float64Array.BYTES_PER_ELEMENT);
      this.counts = grown(this.counts, length);
    }
    this.counts[index] = index === size ? count : this.counts[index]! + count;
    if (table.size > MAX_PAIRS) this.#lowerPrecision();
  }

  #recount(pairs: number): void {
    for (let done = 0; done < pairs && this.#next < this.#end; done += 1) {
      const index = this.#next;
      this.#next += 1;
      this.#count(this.table.groups[index]!, this.table.values[index]!, this.counts[index]!);
    }
  }

  #lowerPrecision(): void {
    if (this.#level === PRECISIONS.length - 1) throw new AggregateLimitError("pairs");
    this.#level += 1;
    const { groups, values, size } = this.table;
    for (const array of [groups, values, this.counts]) array.copyWithin(size, this.#next, this.#end);
    this.#end = size + this.#end - this.#next;
    this.#next = 0;
    this.table.clear();
  }

  /** Rounds towards zero. */
  #round(number: number): number {
    if (this.#level === 0) return number;
    DOUBLE[0] = number;
    HALVES[0] = 0;
    HALVES[1]! &= -1 << (HIGH_FRACTION_BITS - PRECISIONS[this.#level]!);
    return DOUBLE[0];
  }
}

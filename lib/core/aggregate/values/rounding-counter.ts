import { AggregateLimitError, MAX_PAIRS } from "../limits.ts";
import { free, grown, type Memory } from "../memory.ts";
import { ITEMS_PER_STEP, type Steps } from "../steps.ts";
import { PairTable } from "./pair-table.ts";

// Counts how often each number occurs in each group. When there are too many different pairs, it drops the numbers' low
// bits, so that neighbours merge: with 4 bits, 100, 101 and 103 all count as 100.
//
// Rounding all pairs at once would block the thread. So the table is emptied, and its old pairs stay in its arrays as a queue.
// Each later addition takes a few pairs from the start of the queue, rounds them and counts them again. While the queue
// exists, new numbers join its end. The arrays then look like this:
//
//   | pairs of the table | free | queue        | free |
//   0           table.size      queueStart     queueEnd
//
// The table never overwrites the queue, because it grows by at most one pair for each pair that leaves the queue.

/** The bits of a double's fraction that are kept: all at first, and fewer each time there are too many pairs. */
const PRECISIONS = [52, 14, 10, 7, 4];
/**
 * Each addition puts one pair into the queue and takes this many out. So the queue's end moves on by at most a fifteenth of
 * the queue's length for each precision, and the arrays of a full table have room for that.
 */
const RECOUNTS_PER_ADDITION = 16;
/** The high half of a double has this many bits of its fraction. */
const HIGH_FRACTION_BITS = 20;

/** Two views of the same 8 bytes, which turn a double into its low and its high 32 bits. */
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
  #queueStart = 0;
  #queueEnd = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
    this.table = new PairTable(memory);
  }

  /** The bound on the relative error of {@link shorten}, or 0 if nothing was rounded. */
  get error(): number {
    return this.#level === 0 ? 0 : 2 ** -PRECISIONS[this.#level]!;
  }

  /** Counts a number that occurs `count` times in a group. */
  add(group: number, number: number, count: number): void {
    const isQueueEmpty = this.#queueStart === this.#queueEnd;
    if (isQueueEmpty) return this.#count(group, number, count);
    this.table.groups[this.#queueEnd] = group;
    this.table.values[this.#queueEnd] = number;
    this.counts[this.#queueEnd] = count;
    this.#queueEnd += 1;
    this.#recount(RECOUNTS_PER_ADDITION);
  }

  /** Counts the pairs that are still in the queue. The table is complete only after this. */
  *finish(): Steps {
    while (this.#queueStart < this.#queueEnd) {
      this.#recount(ITEMS_PER_STEP);
      yield;
    }
  }

  /**
   * Returns a number with few decimal digits that this counter cannot tell from the given one. With 14 bits, 0.3 is counted as
   * 0.29998779296875, and this turns that into 0.3 again.
   */
  shorten(number: number): number {
    if (this.#level === 0) return number;
    const rounded = this.#round(number);
    // Rounding goes towards zero, so the numbers that round to `rounded` lie just beyond it.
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
    const sizeBefore = table.size;
    const index = table.findOrAdd(group, this.#round(number));
    if (index === this.counts.length) {
      const { length } = table.values;
      this.#memory.add((Math.min(length, MAX_PAIRS) - index) * Float64Array.BYTES_PER_ELEMENT);
      this.counts = grown(this.counts, length);
    }
    // The cell of a new pair may still have the count of a pair that has left the queue.
    const isNew = index === sizeBefore;
    this.counts[index] = isNew ? count : this.counts[index]! + count;
    if (table.size > MAX_PAIRS) this.#lowerPrecision();
  }

  #recount(pairs: number): void {
    for (let done = 0; done < pairs && this.#queueStart < this.#queueEnd; done += 1) {
      const index = this.#queueStart;
      this.#queueStart += 1;
      this.#count(this.table.groups[index]!, this.table.values[index]!, this.counts[index]!);
    }
  }

  /** Empties the table. Its pairs become the start of the queue, and the rest of an earlier queue moves up behind them. */
  #lowerPrecision(): void {
    if (this.#level === PRECISIONS.length - 1) throw new AggregateLimitError("pairs");
    this.#level += 1;
    const { groups, values, size } = this.table;
    for (const array of [groups, values, this.counts])
      array.copyWithin(size, this.#queueStart, this.#queueEnd);
    this.#queueEnd = size + this.#queueEnd - this.#queueStart;
    this.#queueStart = 0;
    this.table.clear();
  }

  /** Rounds towards zero. */
  #round(number: number): number {
    if (this.#level === 0) return number;
    DOUBLE[0] = number;
    const droppedHighBits = HIGH_FRACTION_BITS - PRECISIONS[this.#level]!;
    HALVES[0] = 0;
    HALVES[1]! &= -1 << droppedHighBits;
    return DOUBLE[0];
  }
}

// Finds percentiles by nearest rank, in one pass over the numbers of all groups in ascending order.
//
// In a group of 20 numbers, p50 is the 10th and p95 the 19th. If 3 occurs 12 times, 8 occurs 6 times and 40 twice, the
// group has seen 12, 18 and 20 numbers after each. So 3 is the first to reach 10, and 40 the first to reach 19.

/** A rank has at most three decimal places. In thousandths, positions are computed without a rounding error. */
const THOUSANDTHS = 1_000;

/** Takes numbers in ascending order, and notes those at the ranks' positions. All groups together count as one more group. */
export class RankFinder {
  /** Ascending. */
  readonly #ranks: readonly number[];
  /** The index that stands for all groups together. */
  readonly #all: number;
  /** By group: how many numbers it has. */
  readonly #sizes: Float64Array;
  /** By group: how many more numbers it must see to reach its next rank. */
  readonly #remaining: Float64Array;
  /** By group: how many ranks it has reached. */
  readonly #reached: Uint8Array;
  /** For each group, a number for each rank. */
  readonly #found: Float64Array;

  /** The memory that each group takes. */
  static bytesPerGroup(ranks: readonly number[]): number {
    return (ranks.length + 3) * Float64Array.BYTES_PER_ELEMENT;
  }

  /** @param sizes how many numbers each group has. */
  constructor(ranks: readonly number[], sizes: readonly number[]) {
    this.#ranks = ranks.toSorted((a, b) => a - b);
    this.#all = sizes.length;
    this.#sizes = new Float64Array(sizes.length + 1);
    this.#sizes.set(sizes);
    this.#sizes[this.#all] = sizes.reduce((sum, size) => sum + size, 0);
    this.#remaining = this.#sizes.map((size) => positionOf(this.#ranks[0], size));
    this.#reached = new Uint8Array(sizes.length + 1);
    this.#found = new Float64Array((sizes.length + 1) * ranks.length);
  }

  /** Takes a number that occurs `count` times in a group. */
  add(number: number, group: number, count: number): void {
    this.#advance(number, group, count);
    this.#advance(number, this.#all, count);
  }

  /** Takes a number that occurs `counts[start + group]` times in each of the first groups. */
  addToEach(number: number, counts: Uint8Array, start: number, groups: number): void {
    // A grid has no cells yet for the numbers that only later groups have.
    if (start >= counts.length) return;
    let total = 0;
    for (let group = 0; group < groups; group += 1) {
      const count = counts[start + group]!;
      total += count;
      this.#advance(number, group, count);
    }
    this.#advance(number, this.#all, total);
  }

  /** The number at one of the ranks, or undefined if the group has no number. */
  percentileOf(rank: number, group: number): number | undefined {
    if (this.#sizes[group] === 0) return undefined;
    return this.#found[group * this.#ranks.length + this.#ranks.indexOf(rank)];
  }

  #advance(number: number, group: number, count: number): void {
    this.#remaining[group]! -= count;
    while (this.#remaining[group]! <= 0) this.#reachRank(number, group);
  }

  #reachRank(number: number, group: number): void {
    const ranks = this.#ranks;
    const reached = this.#reached[group]!;
    const size = this.#sizes[group]!;
    this.#found[group * ranks.length + reached] = number;
    this.#reached[group] = reached + 1;
    this.#remaining[group]! += positionOf(ranks[reached + 1], size) - positionOf(ranks[reached], size);
  }
}

/** The position of a rank among `size` numbers, counting from 1. Without a rank, it is a position that is never reached. */
function positionOf(rank: number | undefined, size: number): number {
  if (rank === undefined) return Infinity;
  return Math.max(1, Math.ceil((Math.round(rank * THOUSANDTHS) * size) / (100 * THOUSANDTHS)));
}

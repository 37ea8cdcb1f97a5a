import { MAX_PAIRS } from "../limits.ts";
import { free, grown, type Memory } from "../memory.ts";

// A hash table that gives an index to each different pair of a group and a double, outside the JavaScript heap. After
// (0, 2.5), (1, 2.5) and (0, 2.5) again, `groups` is [0, 1] and `values` is [2.5, 2.5], and the three calls have returned
// 0, 1 and 0.
//
// A pair is found through its slot, which is one 32-bit integer:
//
//   | the 11 high bits of the pair's hash | the pair's index plus one, in 21 bits |
//
// The bits of the hash rule out most other pairs without reading them.

const FIRST_CAPACITY = 512;
const GROWTH = 4;
/**
 * Growing rehashes every pair without a pause, which takes too long for a large table. So a table that outgrows this capacity
 * gets its full capacity at once and rehashes nothing: the pairs so far keep their old slots, and a lookup searches both arrays.
 */
const LAST_SMALL_CAPACITY = 131_072;
/** The room beyond {@link MAX_PAIRS} is for the pairs that wait in a `RoundingCounter`. Untouched pages take no memory. */
const FULL_CAPACITY = 2_000_000;
const MAX_SLOTS = 2 ** 21;
/** The bits of a slot that hold its pair's index plus one. */
const INDEX_BITS = MAX_SLOTS - 1;
const PAIR_BYTES = Int32Array.BYTES_PER_ELEMENT + Float64Array.BYTES_PER_ELEMENT;

/** Unknown to producers, so that they cannot choose values that collide. */
const SEED = (Math.random() * 2 ** 32) | 0;
/** Two views of the same 8 bytes, which turn a double into two 32-bit words. */
const DOUBLE = new Float64Array(1);
const HALVES = new Int32Array(DOUBLE.buffer);

/** Gives pairs the indexes 0, 1, 2 and so on. A value must be neither NaN nor -0. */
export class PairTable {
  size = 0;
  /** By the index of a pair, like `values`. Both are replaced when the table grows. */
  groups: Int32Array<ArrayBuffer> = new Int32Array(FIRST_CAPACITY);
  values: Float64Array<ArrayBuffer> = new Float64Array(FIRST_CAPACITY);
  /** Searched by linear probing. 0 is a free slot. */
  #slots = new Int32Array(2 * FIRST_CAPACITY);
  /** The slots of the pairs that came before the table got its full size. */
  #earlySlots: Int32Array<ArrayBuffer> | undefined;
  readonly #memory: Memory;
  readonly #maxSize: number;

  constructor(memory: Memory, maxSize: number = FULL_CAPACITY) {
    this.#memory = memory;
    this.#maxSize = maxSize;
  }

  /** Returns the index of a pair, and adds the pair if it is new. Returns -1 if the pair is new and the table is full. */
  findOrAdd(group: number, value: number): number {
    const hash = hashOf(group, value);
    let known = this.#find(this.#slots, hash, group, value);
    if (known < 0 && this.#earlySlots !== undefined) known = this.#find(this.#earlySlots, hash, group, value);
    if (known >= 0) return known;
    if (this.size === this.#maxSize) return -1;
    if (this.size === this.values.length) this.#grow();
    const index = this.size;
    this.groups[index] = group;
    this.values[index] = value;
    this.#fillSlot(hash, index);
    this.size += 1;
    return index;
  }

  /** Forgets all pairs, but leaves them in the arrays. A caller can read them in order, and add each again in a new form. */
  clear(): void {
    this.size = 0;
    this.#slots.fill(0);
    this.#earlySlots = undefined;
  }

  /** Frees what only {@link findOrAdd} needs. The pairs can still be read. */
  freeSlots(): void {
    free(this.#slots);
    this.#slots = new Int32Array(0);
  }

  /** Frees the memory. The table cannot be used afterwards. */
  free(): void {
    free(this.groups, this.values, this.#slots);
  }

  /** The index of a pair that has one of these slots, or -1. */
  #find(slots: Int32Array, hash: number, group: number, value: number): number {
    const mask = slots.length - 1;
    for (let at = hash & mask; slots[at] !== 0; at = (at + 1) & mask) {
      const hasOtherHash = ((slots[at]! ^ hash) & ~INDEX_BITS) !== 0;
      if (hasOtherHash) continue;
      const index = (slots[at]! & INDEX_BITS) - 1;
      if (this.values[index] === value && this.groups[index] === group) return index;
    }
    return -1;
  }

  #fillSlot(hash: number, index: number): void {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let at = hash & mask;
    while (slots[at] !== 0) at = (at + 1) & mask;
    slots[at] = (hash & ~INDEX_BITS) | (index + 1);
  }

  #grow(): void {
    const { size } = this;
    const isSmall = size < LAST_SMALL_CAPACITY;
    const capacity = isSmall ? GROWTH * size : FULL_CAPACITY;
    const slots = Math.min(2 * capacity, MAX_SLOTS);
    const oldSlots = this.#slots;
    const morePairs = Math.min(capacity, MAX_PAIRS) - size;
    const moreSlots = isSmall ? slots - oldSlots.length : slots;
    this.#memory.add(morePairs * PAIR_BYTES + moreSlots * Int32Array.BYTES_PER_ELEMENT);
    this.groups = grown(this.groups, capacity);
    this.values = grown(this.values, capacity);
    // Reading a new page before writing to it would cost two page faults instead of one.
    this.#slots = new Int32Array(slots).fill(0);
    if (!isSmall) {
      this.#earlySlots = oldSlots;
      return;
    }
    free(oldSlots);
    for (let index = 0; index < size; index += 1)
      this.#fillSlot(hashOf(this.groups[index]!, this.values[index]!), index);
  }
}

function hashOf(group: number, value: number): number {
  DOUBLE[0] = value;
  return mix(mix(HALVES[1]! ^ SEED) + Math.imul(group, 0x9e3779b1) + HALVES[0]!);
}

/** MurmurHash3's finalizer, which scrambles 32 bits. */
function mix(bits: number): number {
  const once = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return twice ^ (twice >>> 16);
}

import { randomInt } from "node:crypto";

import { type CodeBook } from "#core/aggregate/columns.ts";
import { FINGERPRINT_BYTES } from "#core/aggregate/values/fingerprint.ts";

/** Unknown to producers, so that they cannot choose values that collide. */
const SEED = randomInt(2 ** 31);

/** About the memory that a value takes in a dictionary besides its text, if the hash table is as full as it gets. */
export const ENTRY_BYTES: number = 16 + FINGERPRINT_BYTES;

/**
 * The distinct values of a column, with codes from 1. It only grows. The values are UTF-8 in one buffer, because a
 * million strings in a Map would take three times the memory, and the garbage collector would visit each.
 */
export class Dictionary {
  /** The number of values, which is the highest code. */
  size = 0;
  /** The values in the order of their codes, each followed by a zero byte. */
  #text = Buffer.alloc(1_024);
  /** By code: where the next value starts. */
  #ends = new Uint32Array(64);
  #hashes = new Int32Array(64);
  /** A hash table of codes with linear probing. It is at most half full. */
  #slots = new Uint32Array(128);

  /** The memory that it has written to, and that its values' fingerprints may take. */
  get bytes(): number {
    return this.#ends[this.size]! + (8 + FINGERPRINT_BYTES) * this.size + this.#slots.byteLength;
  }

  /** Adds the new ones among values that are separated by zero bytes. Returns 0, and then the code of each. */
  add(values: Uint8Array): readonly number[] {
    const codes = [0];
    for (let start = 0, end = 0; end <= values.length; start = ++end) {
      let hash = SEED;
      for (; end < values.length && values[end] !== 0; end += 1) {
        hash = Math.imul(hash ^ values[end]!, 0x9e3779b1);
        hash ^= hash >>> 15;
      }
      codes.push(this.#find(values, start, end, hash) ?? this.#append(values, start, end, hash));
    }
    return codes;
  }

  /** The value of a code other than 0. */
  get(code: number): string {
    return this.#text.toString("utf8", this.#ends[code - 1], this.#ends[code]! - 1);
  }

  /** Compares two values in the order of `compareStrings`. */
  compare(a: number, b: number): number {
    const text = this.#text;
    let at = this.#ends[a - 1]!;
    let other = this.#ends[b - 1]!;
    for (; text[at] !== 0 && text[at] === text[other]; at += 1) other += 1;
    return text[at]! - text[other]!;
  }

  /**
   * The first `limit` codes from `first` to `last` whose values contain a text. If that has a zero byte, others may be among
   * them.
   */
  containing(part: Buffer, [first, last]: readonly [number, number], limit: number): readonly number[] {
    const codes: number[] = [];
    const ends = this.#ends;
    const text = this.#text.subarray(0, ends[last]);
    for (let code = first; code <= last && codes.length < limit; code += 1) {
      const hit = text.indexOf(part, ends[code - 1]);
      if (hit < 0) break;
      while (ends[code]! <= hit) code += 1;
      codes.push(code);
    }
    return codes;
  }

  #find(values: Uint8Array, start: number, end: number, hash: number): number | undefined {
    const mask = this.#slots.length - 1;
    for (let slot = hash & mask; this.#slots[slot] !== 0; slot = (slot + 1) & mask) {
      const code = this.#slots[slot]!;
      if (this.#hashes[code] !== hash) continue;
      const shift = this.#ends[code - 1]! - start;
      let at = start;
      while (at < end && values[at] === this.#text[at + shift]) at += 1;
      if (at === end && this.#text[at + shift] === 0) return code;
    }
    return undefined;
  }

  #append(values: Uint8Array, start: number, end: number, hash: number): number {
    const shift = this.#ends[this.size]! - start;
    if (end + shift >= this.#text.length) {
      const larger = Buffer.alloc(2 * (end + shift));
      this.#text.copy(larger, 0, 0, start + shift);
      this.#text = larger;
    }
    if (this.size + 1 === this.#ends.length) this.#grow();
    const code = (this.size += 1);
    for (let at = start; at < end; at += 1) this.#text[at + shift] = values[at]!;
    this.#ends[code] = end + shift + 1;
    this.#hashes[code] = hash;
    this.#index(code);
    return code;
  }

  #grow(): void {
    const [ends, hashes] = [this.#ends, this.#hashes];
    (this.#ends = new Uint32Array(2 * ends.length)).set(ends);
    (this.#hashes = new Int32Array(2 * ends.length)).set(hashes);
    this.#slots = new Uint32Array(4 * ends.length);
    for (let code = 1; code <= this.size; code += 1) this.#index(code);
  }

  #index(code: number): void {
    const mask = this.#slots.length - 1;
    let slot = this.#hashes[code]! & mask;
    while (this.#slots[slot] !== 0) slot = (slot + 1) & mask;
    this.#slots[slot] = code;
  }
}

/**
 * Returns a function that gives a table with an entry for each code of a dictionary, which is -1 until it is set. The entries
 * are kept while the dictionary grows, and forgotten if the function is given another dictionary.
 */
export function createCodeTable<T extends Int8Array | Int32Array>(
  Table: new (length: number) => T,
): (dictionary: CodeBook) => T {
  let current: CodeBook | undefined;
  let table = new Table(0);
  return (dictionary) => {
    if (dictionary === current && dictionary.size < table.length) return table;
    // Doubling keeps the copying in proportion while each batch of groups adds values.
    const isSame = dictionary === current;
    const larger = new Table((isSame ? 2 : 1) * (dictionary.size + 1));
    larger.fill(-1);
    if (isSame) larger.set(table);
    current = dictionary;
    table = larger;
    return table;
  };
}

const CODES_PER_RANGE = 16_384;

/** Splits the codes from 1 to `size` into inclusive ranges that each fit in a turn. */
export function* codeRanges(size: number): Generator<readonly [first: number, last: number]> {
  for (let first = 1; first <= size; first += CODES_PER_RANGE)
    yield [first, Math.min(first + CODES_PER_RANGE - 1, size)];
}

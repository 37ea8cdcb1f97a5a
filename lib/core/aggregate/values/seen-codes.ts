import { type CodeBook } from "../columns.ts";
import { free, type Memory } from "../memory.ts";

/** The groups that have a bit in each entry. */
const MAX_GROUPS = 32;
/** Higher codes have no entry, which limits the memory to 1 MiB. */
const MAX_CODES = 262_144;
const NONE = new Int32Array(0);

/**
 * Remembers in which groups each code of a column has been counted, because testing a bit is several times faster than
 * looking a value up in a hash table. If the code 5 was seen in the groups 0 and 2, the entry 5 is binary 101. It may forget
 * at any time, which only costs those lookups again.
 */
export class SeenCodes {
  #book: CodeBook | undefined;
  #entries = new Int32Array(0);
  readonly #memory: Memory;

  constructor(memory: Memory) {
    this.#memory = memory;
  }

  /** The entries for a book's codes, which the caller updates. A code beyond the array's end has none. */
  entriesOf(book: CodeBook | undefined, groupCount: number): Int32Array {
    if (book === undefined || groupCount > MAX_GROUPS) return NONE;
    const needed = Math.min(book.size + 1, MAX_CODES);
    if (this.#entries.length < needed) {
      // Twice as many leave room for a book that grows.
      const length = Math.min(2 * needed, MAX_CODES);
      this.#memory.add((length - this.#entries.length) * Int32Array.BYTES_PER_ELEMENT);
      this.free();
      this.#entries = new Int32Array(length);
    } else if (book !== this.#book) {
      this.#entries.fill(0);
    }
    this.#book = book;
    return this.#entries;
  }

  /** Frees the memory. */
  free(): void {
    free(this.#entries);
  }
}

import { checkLimit } from "./limits.ts";

/** The estimated memory of one aggregation. Each part adds its bytes before it allocates them. */
export class Memory {
  #bytes = 0;
  readonly #reserve: ((bytes: number) => void) | undefined;
  readonly #onRefusal: () => void;

  /**
   * @param reserve as in `AggregatePlan.reserveMemory`.
   * @param onRefusal is called before {@link add} throws.
   */
  constructor(reserve: ((bytes: number) => void) | undefined, onRefusal: () => void) {
    this.#reserve = reserve;
    this.#onRefusal = onRefusal;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws AggregateLimitError if the aggregation would be too large, or the error of `reserve`. */
  add(bytes: number): void {
    this.#bytes += bytes;
    try {
      checkLimit("memory", this.#bytes);
      this.#reserve?.(this.#bytes);
    } catch (error) {
      this.#onRefusal();
      throw error;
    }
  }
}

type NumberArray = Uint8Array<ArrayBuffer> | Int32Array<ArrayBuffer> | Float64Array<ArrayBuffer>;

/** Returns a longer array that begins with the same numbers, and frees the old one. */
export function grown<T extends NumberArray>(array: T, length: number): T {
  // `transfer` would write zeros to the new part, and so take its memory before it is used.
  const longer = new (array.constructor as new (length: number) => T)(length);
  longer.set(array);
  free(array);
  return longer;
}

/** Empties arrays, and frees their memory at once. The garbage collector might leave it until after the next call. */
export function free(...arrays: readonly ArrayBufferView[]): void {
  for (const { buffer } of arrays) if (buffer instanceof ArrayBuffer && !buffer.detached) buffer.transfer(0);
}

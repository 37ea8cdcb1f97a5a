import { checkLimit } from "./limits.ts";

/** The estimated memory of one aggregation. Each part adds its bytes before it allocates them. */
export class Memory {
  #bytes = 0;
  readonly #reserve: ((bytes: number) => void) | undefined;

  /** @param reserve as in `AggregatePlan.reserveMemory`. */
  constructor(reserve?: (bytes: number) => void) {
    this.#reserve = reserve;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws AggregateLimitError if the aggregation would be too large, or the error of `reserve`. */
  add(bytes: number): void {
    this.#bytes += bytes;
    checkLimit("memory", this.#bytes);
    this.#reserve?.(this.#bytes);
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
export function free(...arrays: readonly NumberArray[]): void {
  for (const { buffer } of arrays) buffer.transfer(0);
}

import { compareDecimals, type Decimal, plainLength } from "../filter/decimal.ts";
import { type Memory } from "./memory.ts";

/** The estimated memory of one {@link LongNumbers}, which grows with the digits of its longest number. */
const BYTES = { fixed: 200, perDigit: 3 };

/** Caches powers of ten by their exponent. The limits on a number's length and exponent keep the cache below 2 MiB. */
const BIG_POWERS = new Map<number, bigint>();

/**
 * Large powers are slow to compute, so they are cached. Once a sum has a number with a thousand decimal places, every later
 * addition to that sum needs a power of about that size.
 */
function powerOfTen(exponent: number): bigint {
  return BIG_POWERS.getOrInsertComputed(exponent, () => 10n ** BigInt(exponent));
}

/**
 * The part of a group's sum that a double cannot hold, and the minimum and maximum of those numbers that have too many
 * digits for a double. The sum is a scaled integer: 1.5 is 15 units with 1 place, and adding 0.25 makes that 175 units with
 * 2 places.
 */
export class LongNumbers {
  /** The sum is `units` × 10^-`places`. */
  units = 0n;
  places = 0;
  min: Decimal | undefined;
  max: Decimal | undefined;
  readonly #memory: Memory;
  /** The digits of the longest number so far, for which memory has been counted. */
  #digits = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
    memory.add(BYTES.fixed);
  }

  add(number: Decimal): void {
    const digits = plainLength(number);
    if (digits > this.#digits) {
      this.#memory.add(BYTES.perDigit * (digits - this.#digits));
      this.#digits = digits;
    }
    const units = BigInt(number.digits);
    this.addToSum(number.isNegative ? -units : units, number.digits.length - number.exponent);
    this.#updateMinAndMax(number);
  }

  /** Adds `units` × 10^-`places` to the sum alone. */
  addToSum(units: bigint, places: number): void {
    if (places > this.places) {
      this.units *= powerOfTen(places - this.places);
      this.places = places;
    }
    this.units += places === this.places ? units : units * powerOfTen(this.places - places);
  }

  /** Adds all the numbers of another group. */
  merge(other: LongNumbers): void {
    this.addToSum(other.units, other.places);
    for (const number of [other.min, other.max]) if (number !== undefined) this.#updateMinAndMax(number);
  }

  #updateMinAndMax(number: Decimal): void {
    if (this.min === undefined || compareDecimals(number, this.min) < 0) this.min = number;
    if (this.max === undefined || compareDecimals(number, this.max) > 0) this.max = number;
  }
}

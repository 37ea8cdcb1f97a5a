import { compareDecimals, type Decimal, plainLength } from "../filter/decimal.ts";
import { type Memory } from "./memory.ts";

/** The memory of a sum, a minimum and a maximum. */
const BYTES = { fixed: 200, perDigit: 3 };

/** The powers of ten so far, by exponent. The limits on a number's length and exponent keep them below 2 MiB. */
const BIG_POWERS = new Map<number, bigint>();

/** After one number with a thousand decimal places, every later addition to that sum needs such a power, which is slow to compute. */
function powerOfTen(exponent: number): bigint {
  return BIG_POWERS.getOrInsertComputed(exponent, () => 10n ** BigInt(exponent));
}

/** The part of a group's sum that a double cannot hold, and the lowest and highest of its numbers that are too long for one. */
export class LongNumbers {
  /** The sum is `units` × 10^-`places`. */
  units = 0n;
  places = 0;
  min: Decimal | undefined;
  max: Decimal | undefined;
  readonly #memory: Memory;
  /** The most digits that it has reported to the aggregation's memory. */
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
    this.#widen(number);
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
    for (const number of [other.min, other.max]) if (number !== undefined) this.#widen(number);
  }

  #widen(number: Decimal): void {
    if (this.min === undefined || compareDecimals(number, this.min) < 0) this.min = number;
    if (this.max === undefined || compareDecimals(number, this.max) > 0) this.max = number;
  }
}

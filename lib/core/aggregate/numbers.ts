import { compareDecimals, type Decimal, decimalOf, plainLength } from "../filter/decimal.ts";
import { type JsonNode } from "../filter/examine.ts";
import { numberOf } from "../filter/nodes.ts";
import { asDecimal } from "./fields.ts";
import { type Memory } from "./memory.ts";

/** Scaled integers are below this, because doubles keep decimals of up to 15 digits distinct and in order. */
export const MAX_UNITS = 1e15;
/** The power of ten for each number of decimal places that a scaled integer can have. */
export const POWERS: readonly number[] = Array.from({ length: 10 }, (_, places) => Number(`1e${places}`));
const MAX_PARTIAL_SUM = Number.MAX_SAFE_INTEGER - MAX_UNITS;
const AVERAGE_DIGITS = 20;
/** The memory of a sum, a minimum and a maximum that are not short. */
const BIG_BYTES = { fixed: 200, perDigit: 3 };
/** A number of at most 15 digits, which a double holds exactly enough to print it back. */
const SHORT_NUMBER = /^(?=.{1,15}$)-?(?:0|[1-9]\d*)(?:\.\d+)?$/;

/** The fewest decimal places, at least `from`, that make a payload's number an integer below {@link MAX_UNITS}; or -1. */
export function placesOf(number: number, from: number): number {
  for (let places = from; places < POWERS.length; places += 1) {
    const units = Math.round(number * POWERS[places]!);
    if (Math.abs(units) >= MAX_UNITS) break;
    if (units / POWERS[places]! === number) return places;
  }
  return -1;
}

/** The powers of ten so far, by exponent. The limits on a number's length and exponent keep them below 2 MiB. */
const BIG_POWERS = new Map<number, bigint>();

/** After one number with a thousand decimal places, every later addition to that sum needs such a power, which is slow to compute. */
function powerOfTen(exponent: number): bigint {
  return BIG_POWERS.getOrInsertComputed(exponent, () => 10n ** BigInt(exponent));
}

/** The totals of one or more scaled integers. Each is below {@link MAX_UNITS}, whatever its sign. */
export type Subtotal = Readonly<Record<"count" | "sum" | "min" | "max", number>>;

/** Accumulates the numbers of one field exactly. Short numbers are added as doubles, and the others as big integers. */
export class Numbers {
  #count = 0;
  /** The sum is `#units` × 10^-`#places` + `#bigUnits` × 10^-`#bigPlaces`. */
  #units = 0;
  #places = 0;
  #bigUnits = 0n;
  #bigPlaces = 0;
  #min = Infinity;
  #max = -Infinity;
  #bigMin: Decimal | undefined;
  #bigMax: Decimal | undefined;
  /** What was added to the aggregation's memory for those four. */
  #bigBytes = 0;

  /** Adds a value as `number()` reads it in a filter. Returns false if it is no number. */
  add(node: JsonNode, memory: Memory): boolean {
    const value = typeof node === "string" && SHORT_NUMBER.test(node) ? Number(node) : node;
    const places = typeof value === "number" ? placesOf(value, this.#places) : -1;
    if (places >= 0) {
      const sum = Math.round((value as number) * POWERS[places]!);
      this.addScaled({ count: 1, sum, min: sum, max: sum }, places);
      return true;
    }
    // Both readers limit the exponent.
    const number = typeof value === "string" ? numberOf(value) : asDecimal(value);
    if (number === undefined) return false;
    const bytes = BIG_BYTES.fixed + BIG_BYTES.perDigit * plainLength(number);
    if (bytes > this.#bigBytes) {
      memory.add(bytes - this.#bigBytes);
      this.#bigBytes = bytes;
    }
    this.#count += 1;
    const units = BigInt(number.digits);
    this.#addBig(number.isNegative ? -units : units, number.digits.length - number.exponent);
    this.#widen(number);
    return true;
  }

  /** Adds some numbers that were multiplied by `POWERS[places]`. */
  addScaled({ count, sum, min, max }: Subtotal, places: number): void {
    if (places !== this.#places || Math.abs(this.#units) > MAX_PARTIAL_SUM) this.#carry(places);
    this.#count += count;
    this.#units += sum;
    this.#min = Math.min(this.#min, min / POWERS[places]!);
    this.#max = Math.max(this.#max, max / POWERS[places]!);
  }

  /** Adds all the numbers of another accumulator. */
  merge(other: Numbers): void {
    other.#carry(other.#places);
    this.#count += other.#count;
    this.#addBig(other.#bigUnits, other.#bigPlaces);
    this.#min = Math.min(this.#min, other.#min);
    this.#max = Math.max(this.#max, other.#max);
    for (const number of [other.#bigMin, other.#bigMax]) if (number !== undefined) this.#widen(number);
  }

  /** 0 if there are no numbers. The other measures are then undefined. */
  get sum(): Decimal {
    this.#carry(this.#places);
    return decimalOf(`${this.#bigUnits}e-${this.#bigPlaces}`)!;
  }

  /** Rounded half away from zero to 20 significant digits, or to as many as the sum has if that is more. */
  get avg(): Decimal | undefined {
    if (this.#count === 0) return undefined;
    const { isNegative, digits, exponent } = this.sum;
    const wanted = Math.max(AVERAGE_DIGITS, digits.length);
    // A count has fewer than 20 digits, so the quotient has more digits than are wanted.
    const padding = 2 * AVERAGE_DIGITS;
    const quotient = String(BigInt(digits + "0".repeat(padding)) / BigInt(this.#count));
    const rounded = (BigInt(quotient.slice(0, wanted + 1)) + 5n) / 10n;
    const scale = exponent - digits.length - padding + quotient.length - wanted;
    return decimalOf(`${isNegative ? "-" : ""}${rounded}e${scale}`);
  }

  get min(): Decimal | undefined {
    if (this.#min > this.#max) return this.#bigMin;
    const short = asDecimal(this.#min)!;
    return this.#bigMin !== undefined && compareDecimals(this.#bigMin, short) < 0 ? this.#bigMin : short;
  }

  get max(): Decimal | undefined {
    if (this.#min > this.#max) return this.#bigMax;
    const short = asDecimal(this.#max)!;
    return this.#bigMax !== undefined && compareDecimals(this.#bigMax, short) > 0 ? this.#bigMax : short;
  }

  #carry(places: number): void {
    if (this.#units !== 0) this.#addBig(BigInt(this.#units), this.#places);
    this.#units = 0;
    this.#places = places;
  }

  #addBig(units: bigint, places: number): void {
    if (places > this.#bigPlaces) {
      this.#bigUnits *= powerOfTen(places - this.#bigPlaces);
      this.#bigPlaces = places;
    }
    this.#bigUnits += places === this.#bigPlaces ? units : units * powerOfTen(this.#bigPlaces - places);
  }

  #widen(number: Decimal): void {
    if (this.#bigMin === undefined || compareDecimals(number, this.#bigMin) < 0) this.#bigMin = number;
    if (this.#bigMax === undefined || compareDecimals(number, this.#bigMax) > 0) this.#bigMax = number;
  }
}

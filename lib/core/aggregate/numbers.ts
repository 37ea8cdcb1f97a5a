import { compareDecimals, type Decimal, decimalOf } from "../filter/decimal.ts";
import { type JsonNode } from "../filter/examine.ts";
import { numberOf } from "../filter/nodes.ts";
import { type Batch, GAP, type ValueColumn } from "./columns.ts";
import { asDecimal } from "./fields.ts";
import { LongNumbers } from "./long-numbers.ts";
import { free, grown, type Memory } from "./memory.ts";
import { type Measure } from "./names.ts";
import { type Subtotal, sumByGroup } from "./subtotals.ts";

// Adds up one field exactly, for all groups. A short number is added as a scaled integer in a double: 19.9 and 0.1 are 199
// and 1 units with one decimal place. If 0.25 follows, the 200 units move to the group's `LongNumbers`, and the double
// starts again with 25 units and two places. The same happens before the double would lose a digit.

/** Scaled integers are below this, because doubles keep decimals of up to 15 digits distinct and in order. */
export const MAX_UNITS = 1e15;
/** The power of ten for each number of decimal places that a scaled integer can have. */
export const POWERS: readonly number[] = Array.from({ length: 10 }, (_, places) => Number(`1e${places}`));
const MAX_PARTIAL_SUM = Number.MAX_SAFE_INTEGER - MAX_UNITS;
const AVERAGE_DIGITS = 20;
/** A number of at most 15 digits, which a double holds exactly enough to print it back. */
const SHORT_NUMBER = /^(?=.{1,15}$)-?(?:0|[1-9]\d*)(?:\.\d+)?$/;

/** The cells of a group. The count includes its long numbers, but the minimum and maximum do not. */
const COUNT = 0;
const UNITS = 1;
const PLACES = 2;
const MIN = 3;
const MAX = 4;
const CELLS = 5;

/** The fewest decimal places, at least `from`, that make a payload's number an integer below {@link MAX_UNITS}; or -1. */
export function placesOf(number: number, from: number): number {
  for (let places = from; places < POWERS.length; places += 1) {
    const units = Math.round(number * POWERS[places]!);
    if (Math.abs(units) >= MAX_UNITS) break;
    if (units / POWERS[places]! === number) return places;
  }
  return -1;
}

/** The count, sum, minimum and maximum of one field's numbers, by the index of a group. */
export class Numbers {
  readonly #memory: Memory;
  #cells = new Float64Array(0);
  /** Only for the groups that need one. */
  readonly #long = new Map<number, LongNumbers>();

  constructor(memory: Memory) {
    this.#memory = memory;
  }

  /** Makes room for this many groups. */
  grow(groups: number): void {
    const { length } = this.#cells;
    this.#memory.add((groups * CELLS - length) * Float64Array.BYTES_PER_ELEMENT);
    this.#cells = grown(this.#cells, groups * CELLS);
    for (let start = length; start < this.#cells.length; start += CELLS) {
      this.#cells[start + MIN] = Infinity;
      this.#cells[start + MAX] = -Infinity;
    }
  }

  /** Adds a value as `number()` reads it in a filter, and returns its {@link GAP} bits. */
  add(group: number, node: JsonNode | undefined): number {
    if (node === undefined) return GAP.missing;
    const value = typeof node === "string" && SHORT_NUMBER.test(node) ? Number(node) : node;
    const places = typeof value === "number" ? placesOf(value, this.#cells[group * CELLS + PLACES]!) : -1;
    if (places >= 0) {
      const units = Math.round((value as number) * POWERS[places]!);
      this.#addScaled(group, { count: 1, sum: units, min: units, max: units }, places);
      return 0;
    }
    // Both readers limit the exponent.
    const number = typeof value === "string" ? numberOf(value) : asDecimal(value);
    if (number === undefined) return GAP.notNumber;
    this.#cells[group * CELLS + COUNT]! += 1;
    this.#longOf(group).add(number);
    return 0;
  }

  /** Adds the values of a batch's rows, and marks their gaps. */
  addColumn(batch: Batch, column: ValueColumn): void {
    const { rows, indexes, gaps } = batch;
    const { units, places = 0 } = column;
    // Larger numbers are added one by one, so that no subtotal can lose a digit.
    const limit = MAX_UNITS / rows.length;
    const take = (group: number, subtotal: Subtotal): void => this.#addScaled(group, subtotal, places);
    if (units !== undefined && sumByGroup(batch, units, limit, take)) return;
    for (let at = 0; at < rows.length; at += 1) {
      const row = rows[at]!;
      const isLeft = units === undefined || Math.abs(units[row]!) >= limit;
      if (isLeft && gaps[at]! < GAP.erased) gaps[at]! |= this.add(indexes[at]!, column.valueAt(row));
    }
  }

  /** Adds all the numbers of one group to another. */
  merge(into: number, from: number): void {
    const cells = this.#cells;
    const target = into * CELLS;
    const source = from * CELLS;
    cells[target + COUNT]! += cells[source + COUNT]!;
    cells[target + MIN] = Math.min(cells[target + MIN]!, cells[source + MIN]!);
    cells[target + MAX] = Math.max(cells[target + MAX]!, cells[source + MAX]!);
    this.#longOf(into).addToSum(BigInt(cells[source + UNITS]!), cells[source + PLACES]!);
    const long = this.#long.get(from);
    if (long !== undefined) this.#longOf(into).merge(long);
  }

  /** If the group has no numbers, its sum is 0 and the other measures are undefined. */
  measureOf(group: number, measure: Measure): Decimal | undefined {
    if (measure === "sum") return this.#sumOf(group);
    const start = group * CELLS;
    if (measure === "avg") return averageOf(this.#sumOf(group), this.#cells[start + COUNT]!);
    const long = this.#long.get(group)?.[measure];
    const double = this.#cells[start + (measure === "min" ? MIN : MAX)]!;
    if (!Number.isFinite(double)) return long;
    const short = asDecimal(double)!;
    if (long === undefined) return short;
    const isLongLower = compareDecimals(long, short) < 0;
    return isLongLower === (measure === "min") ? long : short;
  }

  /** Frees the memory. The numbers cannot be used afterwards. */
  free(): void {
    free(this.#cells);
  }

  /** Adds numbers that were multiplied by `POWERS[places]`. Their sum is below {@link MAX_UNITS}, whatever its sign. */
  #addScaled(group: number, { count, sum, min, max }: Subtotal, places: number): void {
    const cells = this.#cells;
    const start = group * CELLS;
    const hasRoom = cells[start + PLACES] === places && Math.abs(cells[start + UNITS]!) <= MAX_PARTIAL_SUM;
    if (!hasRoom) this.#carry(group, places);
    cells[start + COUNT]! += count;
    cells[start + UNITS]! += sum;
    cells[start + MIN] = Math.min(cells[start + MIN]!, min / POWERS[places]!);
    cells[start + MAX] = Math.max(cells[start + MAX]!, max / POWERS[places]!);
  }

  /** Empties a group's double into its long sum, so that the double can take numbers with these decimal places. */
  #carry(group: number, places: number): void {
    const cells = this.#cells;
    const start = group * CELLS;
    const units = cells[start + UNITS]!;
    if (units !== 0) this.#longOf(group).addToSum(BigInt(units), cells[start + PLACES]!);
    cells[start + UNITS] = 0;
    cells[start + PLACES] = places;
  }

  #sumOf(group: number): Decimal {
    const start = group * CELLS;
    const long = this.#long.get(group);
    if (long === undefined)
      return decimalOf(`${this.#cells[start + UNITS]}e-${this.#cells[start + PLACES]}`)!;
    this.#carry(group, 0);
    return decimalOf(`${long.units}e-${long.places}`)!;
  }

  #longOf(group: number): LongNumbers {
    return this.#long.getOrInsertComputed(group, () => new LongNumbers(this.#memory));
  }
}

/** Rounded half away from zero to 20 significant digits, or to as many as the sum has if that is more. */
function averageOf({ isNegative, digits, exponent }: Decimal, count: number): Decimal | undefined {
  if (count === 0) return undefined;
  const wanted = Math.max(AVERAGE_DIGITS, digits.length);
  // A count has fewer than 20 digits, so the quotient has more digits than are wanted.
  const padding = 2 * AVERAGE_DIGITS;
  const quotient = String(BigInt(digits + "0".repeat(padding)) / BigInt(count));
  const rounded = (BigInt(quotient.slice(0, wanted + 1)) + 5n) / 10n;
  const scale = exponent - digits.length - padding + quotient.length - wanted;
  return decimalOf(`${isNegative ? "-" : ""}${rounded}e${scale}`);
}

import { compareDecimals, type Decimal } from "../../filter/decimal.ts";
import { asDecimal } from "../fields.ts";
import { type Memory } from "../memory.ts";

/** The estimated memory of an exact number, besides its digits. */
const EXACT_BYTES = 150;

/** The smallest or the largest number of each group, with all its digits. A rounded percentile must not go beyond it. */
export class Extremes {
  /** 1 for the largest numbers, and -1 for the smallest. */
  readonly #sign: number;
  readonly #memory: Memory;
  /** By the index of a group. */
  readonly #doubles: number[] = [];
  /** Only for the groups whose double lacks some digits. */
  readonly #exact = new Map<number, Decimal>();
  #mostExact = 0;
  #mostDigits = 0;

  constructor(kind: "smallest" | "largest", memory: Memory) {
    this.#sign = kind === "largest" ? 1 : -1;
    this.#memory = memory;
  }

  /** Makes room for the next group. */
  addGroup(): void {
    this.#memory.add(Float64Array.BYTES_PER_ELEMENT);
    this.#doubles.push(-this.#sign * Infinity);
  }

  /** Takes one of a group's numbers. Pass `exact` if the double lacks some of its digits. */
  add(group: number, double: number, exact: Decimal | undefined): void {
    const lead = this.#sign * (double - this.#doubles[group]!);
    if (lead < 0) return;
    this.#doubles[group] = double;
    if (exact === undefined && this.#exact.size === 0) return;
    if (lead === 0 && !this.#isBeyond(group, exact ?? asDecimal(double)!)) return;
    if (exact === undefined) this.#exact.delete(group);
    else this.#keep(group, exact);
  }

  /** Adds the extreme of one group to another. */
  merge(from: number, to: number): void {
    const double = this.#doubles[from]!;
    if (Number.isFinite(double)) this.add(to, double, this.#exact.get(from));
  }

  /** The extreme of a group that has numbers, if the given number lies beyond it. */
  limitOf(group: number, number: number): Decimal | undefined {
    if (this.#sign * (number - this.#doubles[group]!) < 0) return undefined;
    return this.#isBeyond(group, asDecimal(number)!) ? this.#extremeOf(group) : undefined;
  }

  #extremeOf(group: number): Decimal {
    return this.#exact.get(group) ?? asDecimal(this.#doubles[group]!)!;
  }

  #isBeyond(group: number, number: Decimal): boolean {
    return this.#sign * compareDecimals(number, this.#extremeOf(group)) > 0;
  }

  #keep(group: number, exact: Decimal): void {
    const bytesBefore = this.#exactBytes();
    this.#exact.set(group, exact);
    this.#mostExact = Math.max(this.#mostExact, this.#exact.size);
    this.#mostDigits = Math.max(this.#mostDigits, exact.digits.length);
    this.#memory.add(this.#exactBytes() - bytesBefore);
  }

  #exactBytes(): number {
    return this.#mostExact * (EXACT_BYTES + this.#mostDigits);
  }
}

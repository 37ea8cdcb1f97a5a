import { type Decimal, decimalOf, toPlain } from "../../lib/core/filter/decimal.ts";

/** An exact sum of decimals. */
export class Sum {
  /** The sum is `#units` × 10^-`#places`. */
  #units = 0n;
  #places = 0;

  /** The caller limits the exponent, as the readers of payloads and of numbers in strings do. */
  add({ isNegative, digits, exponent }: Decimal): void {
    const places = digits.length - exponent;
    if (places > this.#places) {
      this.#units *= 10n ** BigInt(places - this.#places);
      this.#places = places;
    }
    const units = BigInt(digits) * 10n ** BigInt(this.#places - places);
    this.#units += isNegative ? -units : units;
  }

  get value(): Decimal {
    return decimalOf(`${this.#units}e-${this.#places}`)!;
  }

  /** In plain notation, without redundant zeros. */
  get text(): string {
    return toPlain(this.value);
  }
}

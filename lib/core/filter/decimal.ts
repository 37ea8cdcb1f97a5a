const DECIMAL: unique symbol = Symbol("decimal");

/** An exact decimal number: 0.DIGITS × 10^exponent. The symbol distinguishes it from objects made by JSON.parse. */
export interface Decimal {
  readonly [DECIMAL]: true;
  readonly isNegative: boolean;
  /** No leading or trailing zeros. Zero is "". */
  readonly digits: string;
  readonly exponent: number;
}

// RFC 8259 § 6. Groups: sign, integer digits, fraction digits, exponent.
const NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

/** Parses a JSON number exactly, in linear time. Returns undefined if the text is not a JSON number. */
export function decimalOf(text: string): Decimal | undefined {
  const match = NUMBER.exec(text);
  if (match === null) return undefined;
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = match;
  const all = whole + fraction;
  let [start, end] = [0, all.length];
  while (start < end && all[start] === "0") start += 1;
  while (end > start && all[end - 1] === "0") end -= 1;
  const isZero = start === end;
  return {
    [DECIMAL]: true,
    isNegative: sign === "-" && !isZero,
    digits: all.slice(start, end),
    exponent: isZero ? 0 : whole.length - start + Number(exponent),
  };
}

/** Whether the value came from {@link decimalOf}. */
export function isDecimal(value: object): value is Decimal {
  return DECIMAL in value;
}

/** Returns a negative number if a < b, 0 if they are equal, and a positive number if a > b. */
export function compareDecimals(a: Decimal, b: Decimal): number {
  const sign = signOf(a);
  if (sign !== signOf(b)) return sign - signOf(b);
  return sign < 0 ? compareSizes(b, a) : compareSizes(a, b);
}

function signOf({ isNegative, digits }: Decimal): number {
  return digits === "" ? 0 : isNegative ? -1 : 1;
}

function compareSizes(a: Decimal, b: Decimal): number {
  if (a.exponent !== b.exponent) return a.exponent - b.exponent;
  return a.digits === b.digits ? 0 : a.digits < b.digits ? -1 : 1;
}

/** The limit on the digits of a number in a filter, in plain notation. */
export const MAX_DIGITS = 38;

/** The number in plain notation, if it is an integer of at most {@link MAX_DIGITS}. */
export function toInteger(number: number | Decimal): string | undefined {
  if (typeof number === "number") {
    if (Number.isSafeInteger(number)) return String(number);
    return Number.isInteger(number) ? toInteger(decimalOf(String(number))!) : undefined;
  }
  const { digits, exponent } = number;
  return digits.length <= exponent && exponent <= MAX_DIGITS ? toPlain(number) : undefined;
}

/** The number of digits in plain notation, not counting a leading "0.". */
export function plainLength({ digits, exponent }: Decimal): number {
  return Math.max(1, digits.length, exponent, digits.length - exponent);
}

/**
 * Formats in plain notation without redundant zeros: "0", "-1.5", "1000". Check {@link plainLength} first: a large
 * exponent makes a long string.
 */
export function toPlain({ isNegative, digits, exponent }: Decimal): string {
  const sign = isNegative ? "-" : "";
  if (digits === "") return "0";
  if (exponent <= 0) return `${sign}0.${"0".repeat(-exponent)}${digits}`;
  if (exponent >= digits.length) return sign + digits.padEnd(exponent, "0");
  return `${sign}${digits.slice(0, exponent)}.${digits.slice(exponent)}`;
}

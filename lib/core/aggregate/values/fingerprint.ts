import { type JsonNode } from "../../filter/examine.ts";
import { type CodeBook } from "../columns.ts";
import { asDecimal, keyOf } from "../fields.ts";
import { MAX_UNITS } from "../numbers.ts";
import { halfSipHash } from "./half-siphash.ts";

// A fingerprint is a double that stands for a value's text, so that the text's length costs no memory. Both 7 and "7"
// have the fingerprint 7. Any text other than an integer has 63 bits of a hash. Among 1,500,000 such texts, the chance
// that two share a fingerprint is about one in eight million.

/** Stands for a missing value, null, an object or an array. */
export const NO_VALUE: number = Infinity;

/** The text of an integer below {@link MAX_UNITS}. */
const INTEGER = /^(?:0|-?[1-9]\d{0,14})$/;
/** Unknown to producers, so that they cannot choose texts that collide. */
const KEY = Int32Array.from({ length: 2 }, () => Math.random() * 2 ** 32);
/** Two views of the same 8 bytes, which turn the two 32-bit words of a hash into a double. */
const DOUBLE = new Float64Array(1);
const HALVES = new Int32Array(DOUBLE.buffer);
/** The highest bit of a double's exponent, in its high half. Without it, the double is neither infinite nor NaN. */
const EXPONENT_BIT = 1 << 30;

/** A value's fingerprint, or {@link NO_VALUE}. It is valid only in this process. */
export function fingerprintOf(value: JsonNode | undefined): number {
  // Adding 0 turns -0 into 0.
  if (typeof value === "number" && Number.isInteger(value) && Math.abs(value) < MAX_UNITS) return value + 0;
  if (value === undefined || (typeof value === "object" && asDecimal(value) === undefined)) return NO_VALUE;
  const text = keyOf(value)!;
  if (INTEGER.test(text)) return Number(text);
  halfSipHash(text, KEY, HALVES);
  HALVES[1]! &= ~EXPONENT_BIT;
  return DOUBLE[0]! + 0;
}

/** The memory that {@link fingerprintsOf} keeps for each code. Whoever caches a column must count it. */
export const FINGERPRINT_BYTES: number = Float64Array.BYTES_PER_ELEMENT;

/** Hashing a column's values again would take longer than the rest of a call, so fingerprints last as long as the column. */
const FINGERPRINTS = new WeakMap<CodeBook, Float64Array>();

/** The fingerprints of a column's values by code, with NaN for those that no caller has filled in yet. */
export function fingerprintsOf(book: CodeBook): Float64Array {
  const known = FINGERPRINTS.get(book);
  if (known !== undefined && known.length > book.size) return known;
  const fingerprints = new Float64Array(book.size + 1).fill(NaN);
  if (known !== undefined) fingerprints.set(known);
  FINGERPRINTS.set(book, fingerprints);
  return fingerprints;
}

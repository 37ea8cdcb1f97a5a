import { asksForPreview, previewAdvice } from "./rpc/previews.ts";

/**
 * Throws a TypeError unless the value is an object with only these keys. Plain JavaScript has no compiler to do so.
 * If a key asks for a preview of `call`, the error says how to get one.
 */
export function checkKeys(value: unknown, keys: readonly string[], call?: string): void {
  const expected = `Expected an object with any of: ${keys.join(", ")}`;
  if (Object.prototype.toString.call(value) !== "[object Object]") throw new TypeError(expected);
  const unknown = Object.keys(value as object).find((key) => !keys.includes(key));
  if (unknown === undefined) return;
  const isPreview = call && asksForPreview(unknown, (value as Record<string, unknown>)[unknown]);
  throw new TypeError(`Unknown key "${unknown}". ${isPreview ? previewAdvice(call) : expected}`);
}

/** Throws a RangeError that names the option unless its value is a number in this range. */
export function checkNumber(name: string, value: unknown, { min, max = Infinity, isInteger }: Range): void {
  if (typeof value === "number" && value >= min && value <= max && (!isInteger || Number.isInteger(value)))
    return;
  const range = max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`;
  const given = typeof value === "string" ? JSON.stringify(value) : String(value);
  throw new RangeError(`${name} must be ${isInteger ? "an integer" : "a number"} ${range}, not ${given}`);
}

interface Range {
  readonly min: number;
  readonly max?: number;
  readonly isInteger?: boolean;
}

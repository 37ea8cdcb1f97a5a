import { decimalOf, toInteger } from "../../lib/core/filter/decimal.ts";
import { childPath, classOf } from "./path.ts";

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
/** A quick test that spares most events the search for large numbers. */
const MAY_HAVE_LARGE_NUMBER = /\d{16}|(?:^|[\s:,[])-?[\d.]+[eE]/;

/** An integer as JSON: a number if it is a safe integer, and otherwise a string. */
export function integerToJson(digits: string): number | string {
  return Number.isSafeInteger(Number(digits)) ? Number(digits) : digits;
}

/** The digits of a number such as "1e3", if it is an integer. */
export function digitsOf(text: string): string | undefined {
  const decimal = decimalOf(text);
  return decimal && toInteger(decimal);
}

/** Parses JSON with the selected numbers as strings. A reviver could see a number's text, but not in every browser. */
export function parseWithQuotedNumbers(text: string, isSelected: (number: string) => boolean): unknown {
  return JSON.parse(
    text.replace(STRING_OR_NUMBER, (token, number) => (number && isSelected(token) ? `"${token}"` : token)),
  );
}

/** The numbers in JSON text that are beyond the safe integers, as they are written. Strings of digits keep their quotes. */
export function findLargeNumbers(text: string): string[] {
  if (!MAY_HAVE_LARGE_NUMBER.test(text)) return [];
  return (text.match(STRING_OR_NUMBER) ?? []).filter(
    (token) => Math.abs(Number(unquote(token))) > Number.MAX_SAFE_INTEGER,
  );
}

/** Whether a number has neither a fraction nor an exponent, which mark it as approximate. */
export function isPlainInteger(token: string): boolean {
  return /^-?\d+$/.test(token);
}

/** Whether a large number's double has exactly its value. */
export function isExact(token: string): boolean {
  return Number.isFinite(Number(token)) && String(BigInt(Number(token))) === digitsOf(token);
}

/** Whether a large number's double is printed with the same digits, as is true of every number that began as a double. */
export function keepsDigits(token: string): boolean {
  return decimalOf(String(Number(token)))?.digits === decimalOf(token)?.digits;
}

/** Like `JSON.parse`, but a plain integer becomes a string if JavaScript would print other digits for it. */
export function parseKeepingDigits(text: string): unknown {
  // This comes first, because quotes would make some invalid texts valid.
  const parsed: unknown = JSON.parse(text);
  const altered = new Set(
    findLargeNumbers(text).filter((token) => isPlainInteger(token) && !keepsDigits(token)),
  );
  return altered.size === 0 ? parsed : parseWithQuotedNumbers(text, (token) => altered.has(token));
}

/** Whether a large number is an integer that no double stands for. */
export function needsBigInt(token: string): boolean {
  return isPlainInteger(token) && !isExact(token) && !keepsDigits(token);
}

/** What rounding would make of the integers among these large numbers. */
export function roundedValuesOf(tokens: readonly string[]): Set<unknown> {
  const rounded = new Set(tokens.map(unquote).filter(needsBigInt).map(Number));
  // A producer may send a value twice: exactly as a string, and as a double.
  for (const token of tokens) rounded.delete(Number(token));
  for (const token of tokens.filter(needsBigInt)) rounded.add(Number(token));
  return rounded;
}

/** Throws an Error with the path if the value contains one of the rounded integers. */
export function rejectRounded(root: unknown, rootPath: string, rounded: ReadonlySet<unknown>): void {
  // A Map visits what is added during the loop, and each value once, even if a transform has made a cycle.
  const paths = new Map([[root, rootPath]]);
  for (const [value, path] of paths) {
    if (rounded.has(value))
      throw new Error(
        `${path}: the integer would be rounded. Send it as a string, and read it as a string or a bigint.`,
      );
    if (typeof value !== "object" || value === null) continue;
    const isCollection = ["Array", "Set", "Map"].includes(classOf(value));
    for (const [key, child] of isCollection
      ? Array.from(value as unknown[]).entries()
      : Object.entries(value))
      if (!paths.has(child)) paths.set(child, childPath(path, key));
  }
}

function unquote(token: string): string {
  return token.replace(/^"(-?\d+)"$/, "$1");
}

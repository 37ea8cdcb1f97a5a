import { type FuncKeywordDefinition } from "ajv";
import { typeOf } from "./type-of.ts";

/** Replacements for some of Ajv's keywords. */
export const KEYWORDS: readonly (FuncKeywordDefinition & { readonly keyword: string })[] = [
  {
    // Ajv divides binary fractions, by which 19.99 is not a multiple of 0.01.
    keyword: "multipleOf",
    type: "number",
    errors: false,
    error: { message: ({ schema }) => `must be a multiple of ${String(schema)}` },
    validate: (divisor: number, value: number) => isMultiple(value, divisor),
  },
  {
    // Ajv compares every pair of items.
    keyword: "uniqueItems",
    type: "array",
    errors: false,
    error: { message: "must not have duplicate items" },
    validate: (isUnique: boolean, items: readonly unknown[]) =>
      !isUnique || new Set(items.map(canonicalText)).size === items.length,
  },
  // Ajv's comparison calls an object's member valueOf or toString, and so throws if a payload has one.
  {
    keyword: "const",
    errors: false,
    error: { message: ({ schema }) => `must be ${JSON.stringify(schema)}` },
    compile: (allowed: unknown) => isOneOf([allowed]),
  },
  {
    keyword: "enum",
    errors: false,
    error: { message: ({ schema }) => `must be one of ${JSON.stringify(schema)}` },
    compile: isOneOf,
  },
];

function isOneOf(allowed: readonly unknown[]): (value: unknown) => boolean {
  const texts = new Set(allowed.map(canonicalText));
  const types = new Set(allowed.map(typeOf));
  return (value) => types.has(typeOf(value)) && texts.has(canonicalText(value));
}

function isMultiple(value: number, divisor: number): boolean {
  if (!Number.isFinite(value) || !Number.isFinite(divisor)) return false;
  const [a, b] = [toDecimal(value), toDecimal(divisor)];
  const lowest = Math.min(a.exponent, b.exponent);
  const scaled = ({ digits, exponent }: typeof a): bigint => digits * 10n ** BigInt(exponent - lowest);
  return scaled(a) % scaled(b) === 0n;
}

/** The shortest decimal that parses to the number, which is how it was written if it had at most 15 digits. */
function toDecimal(value: number): { readonly digits: bigint; readonly exponent: number } {
  const [mantissa, exponent] = value.toExponential().split("e") as [string, string];
  const [whole, fraction = ""] = mantissa.split(".");
  return { digits: BigInt(whole + fraction), exponent: Number(exponent) - fraction.length };
}

/** The same text for values that differ only in the order of their members. */
export function canonicalText(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) =>
    typeof each === "object" && each !== null && !Array.isArray(each)
      ? Object.fromEntries(Object.entries(each).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : each,
  );
}

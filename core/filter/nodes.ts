import { ANY_ELEMENT } from "../search/terms.ts";
import { compareDecimals, type Decimal, decimalOf, isDecimal } from "./decimal.ts";
import { type JsonNode } from "./examine.ts";
import { compareStrings } from "./strings.ts";
import { type Comparison, type NumberValue, type Operator, type Segment } from "./tree.ts";

/** For each operator, whether a three-way comparison result (negative, 0 or positive) satisfies it. */
export const SATISFIES: Readonly<Record<Operator, (order: number) => boolean>> = {
  "=": (order) => order === 0,
  "<": (order) => order < 0,
  "<=": (order) => order <= 0,
  ">": (order) => order > 0,
  ">=": (order) => order >= 0,
};

/** Builds a test for `node op value`. A node of a different type never passes. */
export function nodeTest(op: Operator, value: Comparison["value"]): (node: JsonNode | undefined) => boolean {
  const satisfies = SATISFIES[op];
  switch (value.kind) {
    case "string":
      if (op === "=") return (node) => node === value.text;
      return (node) => typeof node === "string" && satisfies(compareStrings(node, value.text));
    case "number": {
      const order = comparerFor(value);
      return (node) => isNumber(node) && satisfies(order(node));
    }
    case "constant":
      return (node) => node === value.value;
    default:
      return () => false;
  }
}

function isNumber(node: JsonNode | undefined): node is number | Decimal {
  return typeof node === "number" || (typeof node === "object" && node !== null && isDecimal(node));
}

/** Builds an exact three-way comparison of a node with the given number. */
function comparerFor({ decimal }: NumberValue): (node: number | Decimal) => number {
  const exact = decimalOf(decimal);
  if (exact === undefined) return () => Number.NaN;
  // Plain numbers in a payload are exact, and so is a double of up to 15 digits, so they can be compared directly.
  const double = exact.digits.length <= 15 ? Number(decimal) : undefined;
  return (node) => {
    if (typeof node !== "number") return compareDecimals(node, exact);
    if (double !== undefined) return node - double;
    return compareDecimals(decimalOf(String(node)) ?? exact, exact);
  };
}

const MAX_NUMERIC_EXTENSION = 100;
const LONG_EXPONENT = /[eE][+-]?\d{4}/;

/** Parses an extension's value as a number. Returns undefined if it is not one, or is too long. */
export function numberOf(text: string | undefined): Decimal | undefined {
  if (text === undefined || text.length > MAX_NUMERIC_EXTENSION || LONG_EXPONENT.test(text)) return undefined;
  return decimalOf(text);
}

/** Whether any value at the path, starting from segment `depth`, passes the test. Visits each node at most once. */
export function someAt(
  node: JsonNode,
  path: readonly Segment[],
  depth: number,
  test: (node: JsonNode) => boolean,
): boolean {
  const segment = path[depth];
  if (segment === undefined) return test(node);
  if (typeof node !== "object" || node === null || isDecimal(node)) return false;
  if (segment === ANY_ELEMENT)
    return isArray(node) && node.some((element) => someAt(element, path, depth + 1, test));
  if (isArray(node)) {
    const element = typeof segment === "number" ? node[segment] : undefined;
    return element !== undefined && someAt(element, path, depth + 1, test);
  }
  return (
    typeof segment === "string" &&
    Object.hasOwn(node, segment) &&
    someAt(node[segment]!, path, depth + 1, test)
  );
}

function isArray(node: object): node is readonly JsonNode[] {
  return Array.isArray(node);
}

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
    case "number":
      return numberTest(op, value);
    case "constant":
      return (node) => node === value.value;
    case "time":
    case "now":
    case "severity":
      return () => false;
  }
}

/** Builds a test for whether a node equals one of the values. Its time does not depend on their number. */
export function listTest(values: readonly Comparison["value"][]): (node: JsonNode | undefined) => boolean {
  const scalars = new Set<JsonNode | undefined>();
  const decimals = new Set<string>();
  for (const value of values) {
    if (value.kind === "string") scalars.add(value.text);
    else if (value.kind === "constant") scalars.add(value.value);
    else if (value.kind === "number") {
      decimals.add(keyOf(decimalOf(value.decimal)!));
      const double = Number(value.decimal);
      if (numberTest("=", value)(double)) scalars.add(double);
    }
  }
  return (node) =>
    typeof node === "object" && node !== null
      ? isDecimal(node) && decimals.has(keyOf(node))
      : scalars.has(node);
}

function keyOf({ isNegative, digits, exponent }: Decimal): string {
  return `${isNegative ? "-" : ""}${digits}e${exponent}`;
}

/** Builds a test for `node op number` that is exact. */
function numberTest(op: Operator, { decimal }: NumberValue): (node: JsonNode | undefined) => boolean {
  const exact = decimalOf(decimal);
  if (exact === undefined) return () => false;
  const satisfies = SATISFIES[op];
  // Rounding keeps the order, so only a plain number that equals the nearest double needs its digits compared.
  const double = Number(decimal);
  const [ifBelow, ifAbove] = [satisfies(-1), satisfies(1)];
  const ifNearest = satisfies(compareDecimals(decimalOf(String(double)) ?? exact, exact));
  return (node) => {
    if (typeof node === "number") return node < double ? ifBelow : node > double ? ifAbove : ifNearest;
    return (
      typeof node === "object" && node !== null && isDecimal(node) && satisfies(compareDecimals(node, exact))
    );
  };
}

const MAX_NUMERIC_TEXT = 100;
const LONG_EXPONENT = /[eE][+-]?\d{4}/;

/** Parses the text of an extension, or a string for `number()`, as a number. Returns undefined if it is not one, or is too long. */
export function numberOf(text: string | undefined): Decimal | undefined {
  if (text === undefined || text.length > MAX_NUMERIC_TEXT || LONG_EXPONENT.test(text)) return undefined;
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
  if (typeof node !== "object" || node === null) return false;
  if (isArray(node)) {
    if (segment === ANY_ELEMENT)
      return node.some(depth + 1 === path.length ? test : (each) => someAt(each, path, depth + 1, test));
    const element = typeof segment === "number" ? node[segment] : undefined;
    return element !== undefined && someAt(element, path, depth + 1, test);
  }
  return (
    typeof segment === "string" &&
    Object.hasOwn(node, segment) &&
    !isDecimal(node) &&
    someAt(node[segment]!, path, depth + 1, test)
  );
}

function isArray(node: object): node is readonly JsonNode[] {
  return Array.isArray(node);
}

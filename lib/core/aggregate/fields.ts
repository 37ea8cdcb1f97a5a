import { type Decimal, decimalOf, isDecimal, toPlain } from "../filter/decimal.ts";
import { textOf } from "../filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "../filter/examine.ts";
import { someAt } from "../filter/nodes.ts";
import { printedField } from "../filter/print.ts";
import { quoteFilterValue } from "../filter/quote.ts";
import { type Segment } from "../filter/tree.ts";
import { severityNameOf } from "../search/severity.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { arrayOf } from "./arrays.ts";
import { type KeyField } from "./plan.ts";

// Payloads and numbers are read by the code that filters use, so that a group's filter selects exactly its events.

/** The key of all objects and arrays. */
const NESTED = "{…}";

/** An event's values in a field. Only a path with `[*]` can have several. */
export function valuesOf(event: ExaminedEvent, field: KeyField): JsonNode[] {
  if (field.kind !== "data") {
    const text = field.kind === "severity" ? severityNameOf(event.severity()) : textOf(event, field);
    return text === undefined ? [] : [text];
  }
  return valuesAt(event.json() ?? null, field.path);
}

/** The values at a path, in order. With a `depth`, the node is one that so many of the path's segments lead to. */
export function valuesAt(node: JsonNode, path: readonly Segment[], depth: number = 0): JsonNode[] {
  const values: JsonNode[] = [];
  someAt(node, path, depth, (value) => {
    values.push(value);
    return false;
  });
  return values;
}

/** Whether a path leads to a value through every element of each array on it, and none is empty. `depth` is as in {@link valuesAt}. */
export function hasEveryValue(node: JsonNode, path: readonly Segment[], depth: number): boolean {
  const elementDepth = path.indexOf(ANY_ELEMENT, depth) + 1;
  if (elementDepth === 0) return someAt(node, path, depth, () => true);
  const elements = valuesAt(node, path.slice(0, elementDepth), depth);
  return elements.length > 0 && elements.every((each) => hasEveryValue(each, path, elementDepth));
}

/** A value as a group's key. Keys are text, so 7 and "7" are one group. Null stands for null and for a missing value. */
export function keyOf(value: JsonNode | undefined): string | null {
  if (value === undefined || value === null) return null;
  if (typeof value === "string" || typeof value === "boolean") return String(value);
  const number = asDecimal(value);
  return number === undefined ? NESTED : toPlain(number);
}

/** The value as a decimal, if it is a JSON number. */
export function asDecimal(value: JsonNode): Decimal | undefined {
  if (typeof value === "number") return decimalOf(String(value));
  return typeof value === "object" && value !== null && isDecimal(value) ? value : undefined;
}

/** The filter that matches the events that have this key in a field. Undefined if the filter language cannot say that. */
export function conditionOf(field: KeyField, key: string | null): string | undefined {
  // These two keys need NOT, which would apply to all of an event's elements instead of one.
  if ((key === null || key === NESTED) && arrayOf(field) !== undefined) return undefined;
  const name = printedField(field);
  if (key === null) return field.kind === "data" ? `(NOT ${name}:* OR ${name} = null)` : `NOT ${name}:*`;
  if (field.kind === "severity") return `severity = ${key}`;
  const asString = `${name} = ${quoteFilterValue(key)}`;
  if (field.kind !== "data") return asString;
  if (key === NESTED) {
    const scalars = ['>= ""', ">= 0", "< 0", "= true", "= false", "= null"].map((test) => `${name} ${test}`);
    return `(${asString} OR (${name}:* AND NOT (${scalars.join(" OR ")})))`;
  }
  return literalOf(key) === undefined ? asString : `(${asString} OR ${name} = ${key})`;
}

/** The number or boolean that has a key, besides the string. Undefined if there is none. */
export function literalOf(key: string): JsonNode | undefined {
  if (key === "true" || key === "false") return key === "true";
  return /^(?:0|-?(?:[1-9]\d*|(?:0|[1-9]\d*)\.\d*[1-9]))$/.test(key) ? decimalOf(key) : undefined;
}

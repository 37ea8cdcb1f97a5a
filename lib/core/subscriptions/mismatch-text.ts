import { parseTimestamp } from "../encoding/timestamp.ts";
import { type Decimal, isDecimal, plainLength, toPlain } from "../filter/decimal.ts";
import { textOf } from "../filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "../filter/examine.ts";
import { numberOf, someAt } from "../filter/nodes.ts";
import { printedField, printFilter } from "../filter/print.ts";
import { isTimestampComparison, type Condition, type DataField, type Text } from "../filter/tree.ts";
import { type Requirement, toFilter } from "./mismatch.ts";

type FieldCondition = Exclude<Condition, Text>;

/** The most alternatives, and the most values of one field, that a sentence lists. */
const MAX_LISTED = 3;
const MAX_VALUE_LENGTH = 100;
const MAX_CONDITION_LENGTH = 200;

/**
 * Says in one sentence what a filter requires, and what the event has instead. Long values are cut, and invisible
 * characters escaped.
 *
 * @param allowedFields the fields whose values the reader may see. Default: all.
 */
export function describeUnmet(
  alternatives: readonly Requirement[],
  event: ExaminedEvent,
  allowedFields?: readonly string[],
): string {
  const listed = alternatives.slice(0, MAX_LISTED);
  const required = listed.map((each) => shown(printFilter(toFilter(each)), MAX_CONDITION_LENGTH));
  const more = alternatives.length - listed.length;
  if (more > 0) required.push(`${more} more`);
  const facts = new Set(listed.map((each) => factOf(each, event, allowedFields)));
  return `The filter requires ${required.join(" or ")}, but ${[...facts].join(", and ")}.`;
}

/** Quotes a value of an event for a message. A long one is cut, and invisible characters are escaped. */
export function quoteValue(text: string): string {
  return escaped(JSON.stringify(cut(text, MAX_VALUE_LENGTH)));
}

function factOf(
  { condition, isNegated }: Requirement,
  event: ExaminedEvent,
  allowedFields: readonly string[] | undefined,
): string {
  if (condition.kind === "text")
    return `a search for ${quoteValue(condition.text)} ${isNegated ? "finds" : "does not find"} the event`;
  const { field } = condition;
  if (field.kind === "data") return dataFact(condition, field, isNegated, event);
  const name = nameOf(field);
  if (field.kind !== "extension" && allowedFields?.includes(name) === false)
    return `${name} does not meet that`;
  switch (field.kind) {
    case "string":
    case "extension": {
      const text = textOf(event, field);
      if (text === undefined) return `${name} is missing`;
      const isNoNumber = kindWantedBy(condition) === "a number" && numberOf(text) === undefined;
      return isNoNumber
        ? `${name} is ${describeValue(text)}, not a number`
        : `${name} is ${quoteValue(text)}`;
    }
    case "time": {
      const { time } = event.stored.event;
      const received = new Date(event.stored.acceptTime).toISOString();
      if (field.name === "receive_time") return `${name} is ${received}`;
      return time === undefined ? `time is missing (receive_time is ${received})` : `time is ${time.text}`;
    }
    case "severity":
      return `severity is ${event.severity() ?? "missing"}`;
    case "position":
      return `${name} is ${event.stored.position[field.name]}`;
    case "tags":
      if (isNegated) return `the event has ${condition.kind === "present" ? "tags" : "such a tag"}`;
      return event.tags().length === 0
        ? "the event has no tags"
        : `its tags are ${list(event.tags(), quoteValue)}`;
  }
}

function dataFact(
  condition: FieldCondition,
  field: DataField,
  isNegated: boolean,
  event: ExaminedEvent,
): string {
  const root = event.json();
  if (root === undefined) {
    const kind = event.payload()?.kind;
    if (kind === undefined) return "the event has no payload";
    return kind === "text" ? "the payload is text, which has no fields" : "the payload cannot be read";
  }
  const name = nameOf(field);
  const values = valuesAt(root, field.path);
  // curl declares a form unless it is told otherwise.
  const asForm = event.payload()?.kind === "form" ? " (the payload's media type says that it is a form)" : "";
  if (values.length === 0) return missingFact(root, field) + asForm;
  if (values.length > 1 && isNegated) return `${name} includes such a value`;
  const wanted = isNegated ? undefined : kindWantedBy(condition);
  const hint =
    wanted === undefined || values.some((each) => isOfWantedKind(condition, each)) ? "" : `, not ${wanted}`;
  return `${name} ${values.length === 1 ? "is" : "has"} ${list(values, describeValue)}${hint}${unicodeHint(condition, values)}`;
}

function unicodeHint(condition: FieldCondition, values: readonly JsonNode[]): string {
  if (!("value" in condition) || condition.value.kind !== "string") return "";
  const wanted = condition.value.text;
  const looksEqual = (each: JsonNode): boolean =>
    typeof each === "string" && each !== wanted && each.normalize() === wanted.normalize();
  return values.some(looksEqual) ? ", in another Unicode form" : "";
}

/** Names the value at which a path ends early, if it is of a kind that the next step cannot enter. */
function missingFact(root: JsonNode, field: DataField): string {
  const depth = field.path.findLastIndex((_, at) => valuesAt(root, field.path.slice(0, at)).length > 0);
  const path = field.path.slice(0, depth);
  const [parent, ...others] = valuesAt(root, path);
  const needed = typeof field.path[depth] === "string" ? "an object" : "an array";
  if (others.length > 0 || kindOf(parent!) === needed) return `${nameOf(field)} is missing`;
  return `${nameOf({ kind: "data", path })} is ${describeValue(parent!)}, not ${needed}`;
}

/** The values that a payload has at a path. */
export function valuesAt(root: JsonNode, path: DataField["path"]): readonly JsonNode[] {
  const values: JsonNode[] = [];
  someAt(root, path, 0, (value) => {
    values.push(value);
    return false;
  });
  return values;
}

/** The {@link kindOf} value that a condition asks for. Undefined if any can meet it. */
export function kindWantedBy(condition: FieldCondition): string | undefined {
  switch (condition.kind) {
    case "present":
      return undefined;
    case "glob":
      return "text";
    case "numeric":
      return "a number";
    case "compare":
      if (condition.value.kind === "string") return "text";
      if (condition.value.kind === "time" || condition.value.kind === "now") return "an RFC 3339 timestamp";
      if (condition.value.kind === "constant") return kindOf(condition.value.value);
      return condition.value.kind === "number" ? "a number" : undefined;
  }
}

/** Whether a value is of a type that a condition can read, whether or not it meets the condition. */
export function isOfWantedKind(condition: FieldCondition, value: JsonNode): boolean {
  if (condition.kind === "numeric" && typeof value === "string") return numberOf(value) !== undefined;
  if (isTimestampComparison(condition))
    return typeof value === "string" && parseTimestamp(value) !== undefined;
  return condition.kind === "present" || kindOf(value) === kindWantedBy(condition);
}

/** The JSON type of a value, in words for a message. */
export function kindOf(value: JsonNode): string {
  if (value === null) return "null";
  if (typeof value === "string") return "text";
  if (typeof value === "boolean") return "a boolean";
  if (typeof value === "number" || isDecimal(value)) return "a number";
  return Array.isArray(value) ? "an array" : "an object";
}

function describeValue(value: JsonNode): string {
  if (typeof value === "string") return `the text ${quoteValue(value)}`;
  if (typeof value === "number") return `the number ${value}`;
  if (value === null || typeof value === "boolean") return String(value);
  return isDecimal(value) ? `the number ${printDecimal(value)}` : kindOf(value);
}

function printDecimal(number: Decimal): string {
  if (plainLength(number) <= MAX_VALUE_LENGTH) return toPlain(number);
  return `${number.isNegative ? "-" : ""}0.${cut(number.digits, MAX_VALUE_LENGTH)}e${number.exponent}`;
}

function list<T>(values: readonly T[], describe: (value: T) => string): string {
  const listed = values.slice(0, MAX_LISTED).map(describe).join(", ");
  return values.length > MAX_LISTED ? `${listed} and ${values.length - MAX_LISTED} more` : listed;
}

function nameOf(field: FieldCondition["field"]): string {
  return shown(printedField(field), MAX_VALUE_LENGTH);
}

function shown(text: string, maxLength: number): string {
  return escaped(cut(text, maxLength));
}

function cut(text: string, maxLength: number): string {
  return (text.length <= maxLength ? text : `${text.slice(0, maxLength)}…`).toWellFormed();
}

/** Escapes invisible characters, which can move a terminal's cursor, reverse a line, or make different values look the same. */
export function escaped(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) =>
    character.replaceAll(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`),
  );
}

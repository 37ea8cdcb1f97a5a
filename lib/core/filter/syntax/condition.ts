import { quote } from "../../violations.ts";
import { parseTimestamp } from "../../encoding/timestamp.ts";
import { printedField } from "../print.ts";
import { ANY_ELEMENT, MAX_PATH } from "../../search/terms.ts";
import { reportForeignValue } from "./foreign-syntax.ts";
import { type Scanner, type Literal } from "./scanner.ts";
import {
  type Condition,
  type DataField,
  type ExtensionField,
  type Field,
  type Filter,
  type Operator,
  type StringField,
  type TagsField,
} from "../tree.ts";
import { isNumeric, suggestNumber, numberValue, plainText, severityValue, timeValue } from "./values.ts";

/** An operator as written in a filter; `:` means "has". */
export type SourceOperator = Operator | "!=" | ":";

/** The parts of a condition that ends at the scanner's current position. */
interface ConditionParts {
  readonly position: number;
  readonly field: Field;
  readonly op: SourceOperator;
  readonly value: Literal;
}

/** Builds the filter tree for a condition. Reports an error and returns undefined if the condition is invalid. */
export function filterOf(
  scanner: Scanner,
  { position, field, op, value }: ConditionParts,
): Filter | undefined {
  if (op === ":" && !value.isQuoted && plainText(value) === "*") return { kind: "present", field };
  if (!scanner.isStored && reportForeignValue(scanner, field, op, value)) return undefined;
  if (field.kind === "tags" && op !== ":") {
    const has = `tags:${scanner.text.slice(value.position, scanner.at)}`;
    const suggestion = op === "=" ? has : op === "!=" ? `NOT ${has}` : undefined;
    scanner.report(position, 'The tags field is a list, so it only supports the ":" operator.', {
      expected: "tags:VALUE",
      ...(suggestion !== undefined && { suggestion }),
    });
    return undefined;
  }
  if (field.kind === "data" && op === ":") return hasFilter(scanner, position, field, value);
  if (field.kind === "data" && !scanner.isStored && reportTimeAsText(scanner, { position, field, op, value }))
    return undefined;
  const condition = conditionOf(scanner, field, op === "!=" || op === ":" ? "=" : op, value);
  return op === "!=" && condition !== undefined ? { kind: "not", of: condition } : condition;
}

/** The parts of a condition on a field inside a function. */
interface CallParts {
  readonly field: DataField;
  readonly op: Operator | "!=";
  readonly value: Literal;
}

/** Like {@link filterOf}, for a field inside `timestamp()`. */
export function timestampFilterOf(scanner: Scanner, { field, op, value }: CallParts): Filter | undefined {
  const time = timeValue(scanner, value);
  if (time === undefined) return undefined;
  const condition: Condition = { kind: "compare", field, op: op === "!=" ? "=" : op, value: time };
  return op === "!=" ? { kind: "not", of: condition } : condition;
}

/** Like {@link filterOf}, for a field inside `number()`. */
export function numericFilterOf(scanner: Scanner, { field, op, value }: CallParts): Filter | undefined {
  if (!isNumeric(value)) return reportNonNumeric(scanner, "A comparison with number()", value);
  if (!scanner.isStored && reportForeignValue(scanner, field, op, value)) return undefined;
  const number = numberValue(scanner, value);
  if (number === undefined) return undefined;
  const condition: Condition = { kind: "numeric", field, op: op === "!=" ? "=" : op, value: number };
  return op === "!=" ? { kind: "not", of: condition } : condition;
}

/**
 * Reports a payload field that is ordered against a time, and returns whether it is. As text, times with different offsets
 * or fractions sort wrongly, and all of them sort before "now".
 */
function reportTimeAsText(scanner: Scanner, { position, field, op, value }: ConditionParts): boolean {
  if (!/^[<>]/.test(op)) return false;
  const text = plainText(value);
  const isRelative = !value.isQuoted && RELATIVE_TIME.test(text);
  if (!isRelative && !TIME_WITH_OFFSET.test(text)) return false;
  const description =
    "This would compare times as text, which can put them in the wrong order. timestamp() compares instants, if both are in RFC 3339. If the field has another form and always the same offset, write the value in that form, without the offset.";
  const suggestion = `timestamp(${printedField(field)}) ${op} ${isRelative ? text : `"${text}"`}`;
  const isValid = isRelative || parseTimestamp(text) !== undefined;
  scanner.report(position, description, isValid ? { suggestion } : {});
  return true;
}

const RELATIVE_TIME = /^now(?:[+-]|$)/i;
/** RFC 3339, and the looser forms that programs write, such as "2026-12-01 09:00:00+01", perhaps followed by a zone's name. */
const TIME_WITH_OFFSET =
  /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:[.,]\d+)?)? ?(?:Z|[+-]\d\d(?::?\d\d)?)(?:$|[[ ])/i;

/** Expands `data.PATH:VALUE`, which matches the value at the path or any element of an array at the path. */
function hasFilter(scanner: Scanner, position: number, field: DataField, value: Literal): Filter | undefined {
  if (field.path.length === MAX_PATH) {
    const metadata = { limit: String(MAX_PATH), actual: String(MAX_PATH + 1), unit: "segments" };
    scanner.report(
      position,
      `The ":" operator adds an array segment, which exceeds the limit of ${MAX_PATH} path segments. Use "=" instead.`,
      metadata,
    );
    return undefined;
  }
  const direct = conditionOf(scanner, field, "=", value);
  if (direct === undefined || direct.kind === "text") return undefined;
  const elements: DataField = { kind: "data", path: [...field.path, ANY_ELEMENT] };
  return { kind: "or", of: [direct, { ...direct, field: elements } as Condition] };
}

function conditionOf(scanner: Scanner, field: Field, op: Operator, value: Literal): Condition | undefined {
  switch (field.kind) {
    case "time": {
      const time = timeValue(scanner, value);
      return time && { kind: "compare", field, op, value: time };
    }
    case "severity": {
      const severity = severityValue(scanner, value);
      return severity && { kind: "compare", field, op, value: severity };
    }
    case "position": {
      if (!isNumeric(value)) return reportNonNumeric(scanner, `The ${field.name} field`, value);
      const number = numberValue(scanner, value);
      return number && { kind: "compare", field, op, value: number };
    }
    case "data":
      return value.isQuoted
        ? stringCondition(scanner, field, op, value)
        : bareDataCondition(scanner, field, op, value);
    case "extension": {
      if (!isNumeric(value)) return stringCondition(scanner, field, op, value);
      const number = numberValue(scanner, value);
      return number && { kind: "compare", field, op, value: number };
    }
    case "string":
    case "tags":
      return stringCondition(scanner, field, op, value);
  }
}

function reportNonNumeric(scanner: Scanner, subject: string, value: Literal): undefined {
  const text = plainText(value);
  const isQuotedNumber = isNumeric({ ...value, isQuoted: false });
  scanner.report(
    value.position,
    `${subject} takes a number, not ${isQuotedNumber ? "the string " : ""}${quote(text)}.`,
    {
      expected: "an unquoted number",
      ...(isQuotedNumber && { suggestion: text }),
    },
  );
}

const CONSTANTS: Readonly<Record<string, boolean | null>> = { true: true, false: false, null: null };

/** An unquoted value is a number, true, false or null if it parses as one, and a string otherwise. */
function bareDataCondition(
  scanner: Scanner,
  field: DataField,
  op: Operator,
  value: Literal,
): Condition | undefined {
  if (isNumeric(value)) {
    const number = numberValue(scanner, value);
    return number && { kind: "compare", field, op, value: number };
  }
  const text = plainText(value);
  const name = text.toLowerCase();
  if (!Object.hasOwn(CONSTANTS, name)) return stringCondition(scanner, field, op, value);
  if (text !== name) {
    scanner.report(value.position, `Write ${quote(text)} in lower case, or quote it to match a string.`, {
      expected: "true, false, null or a quoted string",
      suggestion: name,
    });
    return undefined;
  }
  if (op === "=")
    return { kind: "compare", field, op, value: { kind: "constant", value: CONSTANTS[name] ?? null } };
  scanner.report(
    value.position,
    `The value ${name} cannot be compared with <, <=, > or >=. Use "=" or "!=".`,
    {
      expected: "a number or a string",
    },
  );
  return undefined;
}

function stringCondition(
  scanner: Scanner,
  field: StringField | ExtensionField | DataField | TagsField,
  op: Operator,
  value: Literal,
): Condition | undefined {
  if (value.runs.length > 1) {
    if (op === "=") return { kind: "glob", field, runs: value.runs };
    scanner.report(
      value.position,
      String.raw`Wildcards only work with "=", "!=" and ":". For a literal asterisk, write \* inside quotes.`,
      {
        expected: "a string without *",
      },
    );
    return undefined;
  }
  const isDynamicallyTyped = field.kind === "data" || field.kind === "extension";
  if (isDynamicallyTyped && op !== "=" && !value.isQuoted && reportIfMistyped(scanner, value))
    return undefined;
  const string = { kind: "string", text: plainText(value) } as const;
  if (field.kind === "tags") return { kind: "compare", field, op: "=", value: string };
  return { kind: "compare", field, op, value: string } as Condition;
}

/**
 * Reports a value that looks like a number or a relative time but would be compared as a string. The results would be
 * misleading: no number would match, and timestamps would all sort before "now".
 */
function reportIfMistyped(scanner: Scanner, value: Literal): boolean {
  const text = plainText(value);
  const number = suggestNumber(text);
  if (number !== undefined)
    scanner.report(
      value.position,
      `${quote(text)} is not a valid JSON number. Quote it to compare it as a string.`,
      {
        expected: "a JSON number or a quoted string",
        suggestion: number,
      },
    );
  else if (RELATIVE_TIME.test(text))
    scanner.report(
      value.position,
      `Relative times such as ${quote(text)} only work with time, receive_time and timestamp(data.PATH). Use a timestamp in the format that the events use, such as "2026-11-01T09:30:00Z".`,
      { expected: "a quoted RFC 3339 timestamp or another quoted string" },
    );
  else return false;
  return true;
}

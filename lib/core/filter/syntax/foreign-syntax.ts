import { quote } from "../../violations.ts";
import { isFieldName } from "../field.ts";
import { printedField } from "../print.ts";
import { type Literal, peek, type Scanner, take } from "./scanner.ts";
import { type Field } from "../tree.ts";

// Syntax from other query languages would parse as full-text words or plain strings, and match the wrong events without
// any error. It is rejected with the Weir form instead. Quoting always gives the literal text.

const FIELD_OPERATORS: Readonly<Record<string, (field: string) => string>> = {
  like: (field) => `${field} = "text*", where * matches any text`,
  ilike: (field) => `${field} = "text*", which is case-sensitive`,
  contains: (field) => `${field} = "*text*"`,
  startswith: (field) => `${field} = "text*"`,
  endswith: (field) => `${field} = "*text"`,
  matches: (field) => `${field} = "text*"; regular expressions are not supported`,
  regexp: (field) => `${field} = "text*"; regular expressions are not supported`,
  in: (field) => `${field} IN (a, b)`,
  between: (field) => `${field} >= a AND ${field} <= b`,
  is: (field) => `${field}:* if it is set, NOT ${field}:* if it is not, or ${field} = VALUE`,
  exists: (field) => `${field}:*`,
  eq: (field) => `${field} = VALUE`,
  ne: (field) => `${field} != VALUE`,
  gt: (field) => `${field} > VALUE`,
  ge: (field) => `${field} >= VALUE`,
  gte: (field) => `${field} >= VALUE`,
  lt: (field) => `${field} < VALUE`,
  le: (field) => `${field} <= VALUE`,
  lte: (field) => `${field} <= VALUE`,
};

/** The negations that NOT in front of the form in FIELD_OPERATORS would get wrong. */
const NEGATED_OPERATORS: Readonly<Record<string, (field: string) => string>> = {
  in: (field) => `${field} NOT IN (a, b)`,
  between: (field) => `${field} < a OR ${field} > b`,
  is: (field) => `${field}:* if it is set, or ${field} != VALUE`,
};

/** In upper case these are operators wherever they stand. The rest of FIELD_OPERATORS are only after a field name. */
const SQL_KEYWORDS = /^(?:LIKE|ILIKE|IN|IS|EXISTS|BETWEEN|CONTAINS)$/;
const NEXT_WORD = /\s+(?:not\s+)?[a-z_]+(?=[\s("']|$)/iy;
const OPERAND = /\s*(?:\([^()]*\)?|\[[^\]]*\]?|"[^"]*"?|'[^']*'?|(?:not\s+)?[^\s()]+)/iy;
const QUOTE_AT_AN_END = /^[`´“”„‘’‚«»‹›]|[`“”«»]$/;
const UNITS = "ns|us|µs|ms|s|sec|secs|seconds|m|min|mins|minutes|h|hours|d|days|b|kb|mb|gb|tb|kib|mib|gib|%";
const UNIT_AFTER_SPACE = new RegExp(String.raw`\s+(?:${UNITS})(?=[\s)]|$)`, "iy");

/**
 * Reports a bare word, just read, that belongs to another language's syntax, and skips the rest of that construct.
 * Returns whether it did. `isNegated` means that NOT or "-" precedes the word.
 */
export function reportForeignWord(
  scanner: Scanner,
  word: string,
  position: number,
  isNegated: boolean,
): boolean {
  const next = peek(scanner, NEXT_WORD);
  const operator = next?.split(/\s+/).at(-1) ?? "";
  if (next !== undefined && isFieldName(word) && formOf(operator) !== undefined) {
    const at = scanner.at + next.length - operator.length;
    scanner.at += next.length;
    const hasNot = /^\s+not\s/i.test(next) || isFollowedByNot(scanner, operator);
    reportOperator(scanner, at, operator, word, isNegated !== hasNot);
    if (operator.toLowerCase() !== "exists") take(scanner, OPERAND);
    if (operator.toLowerCase() === "between") take(scanner, /\s+and\s+[^\s()]+/iy);
    return true;
  }
  const following = peek(scanner, /\s+[^\s()]+/y)?.trim() ?? "";
  if (word.toLowerCase() === "exists" && isFieldName(following)) {
    take(scanner, OPERAND);
    reportOperator(scanner, position, word, following, isNegated);
  } else if (SQL_KEYWORDS.test(word))
    reportOperator(scanner, position, word, "FIELD", isNegated !== isFollowedByNot(scanner, word));
  else if (word === "LIMIT" && take(scanner, /\s+\d+(?=\s*;?\s*$|\s+OFFSET\s)/y) !== undefined)
    scanner.report(
      position,
      "LIMIT is not part of a filter. Set the request's page size instead. To search for this word, put it in quotes.",
    );
  else if (word === "ORDER" && take(scanner, /\s+BY\s+[^\s()]+/y) !== undefined)
    scanner.report(
      position,
      'ORDER BY is not part of a filter. Set the request\'s order to "time" or "time desc" instead. To search for these words, put them in quotes.',
    );
  else if (/^\+\p{L}/u.test(word))
    scanner.report(
      position,
      'Every word is required, so leave out the "+". To search for it, put the text in quotes.',
      {
        suggestion: word.slice(1),
      },
    );
  else if (word.includes("|"))
    scanner.report(
      position + word.indexOf("|"),
      'Pipes are not supported. Combine conditions with AND or OR, and use data.PATH for JSON fields. To search for "|", put the text in quotes.',
    );
  else return reportForeignQuotes(scanner, word, position);
  return true;
}

/** Reports unquoted text that is in backticks or typographic quotes, and returns whether it is. */
export function reportForeignQuotes(scanner: Scanner, text: string, position: number): boolean {
  if (!QUOTE_AT_AN_END.test(text)) return false;
  const isClosed = /.[`´“”‘’«»‹›]$/.test(text);
  const whole = text + ((isClosed ? "" : take(scanner, /[^`´“”‘’«»‹›]{0,200}[`´“”‘’«»‹›]/y)) ?? "");
  const inner = whole.replaceAll(/^[`´“”„‘’‚«»‹›]|[`´“”‘’«»‹›]$/g, "");
  scanner.report(
    position,
    "Backticks and typographic quotes do not quote a string. Use straight double quotes.",
    {
      suggestion: JSON.stringify(inner),
    },
  );
  return true;
}

/** Reports a condition's unquoted value if it belongs to another language's syntax, and returns whether it does. */
export function reportForeignValue(scanner: Scanner, field: Field, op: string, value: Literal): boolean {
  if (value.isQuoted) return false;
  const [text, isNegated] = [value.runs.join("*"), op === "!="];
  const problem = constantProblem(field, isNegated, text) ?? patternProblem(field, isNegated, text);
  if (problem !== undefined) {
    const [description, suggestion] = problem;
    const isText = field.kind !== "time" && field.kind !== "severity";
    scanner.report(value.position, `${description}${isText ? " To match the text, put it in quotes." : ""}`, {
      ...(suggestion !== undefined && { suggestion }),
    });
    return true;
  }
  return (
    (field.kind === "data" || field.kind === "extension") && /^[<>]/.test(op) && reportUnit(scanner, value)
  );
}

type Problem = readonly [description: string, suggestion?: string];

/** Only in the spelling of a programming language, because none, NONE and NIL are ordinary values. */
const NULL_WORDS = ["None", "nil", "undefined", "nullptr"];

/** Finds a null or a boolean that would be compared as text. For data, `filterOf` reads true, false and null itself. */
function constantProblem(field: Field, isNegated: boolean, text: string): Problem | undefined {
  if (field.kind === "position") return undefined;
  const name = printedField(field);
  const presence = isNegated ? `${name}:*` : `NOT ${name}:*`;
  if (field.kind === "data") {
    const comparison = `${name} ${isNegated ? "!=" : "="} null`;
    return NULL_WORDS.includes(text)
      ? [`JSON has no ${text}. Write ${comparison}, or ${presence} to test presence.`]
      : undefined;
  }
  const lower = text.toLowerCase();
  if (lower === "null" || NULL_WORDS.includes(text))
    return [`${name} is never ${text}: it is either set or absent.`, presence];
  if (field.kind === "extension" && text !== lower && (lower === "true" || lower === "false"))
    return ["A boolean extension is true or false, in lower case.", lower];
  return undefined;
}

/** Attributes whose values do not contain "|" in practice. Others do, such as the subject auth0|123. */
const FIELDS_WITHOUT_PIPES = ["type", "source", "dataschema", "datacontenttype"];
const RANGE = /^(-?\d+(?:\.\d+)?)\.{2,3}(-?\d+(?:\.\d+)?)$/;

// Payloads and extensions hold arbitrary text, such as cpu% or %TEMP%, so fewer values are rejected there.
function patternProblem(field: Field, isNegated: boolean, text: string): Problem | undefined {
  const isAttribute = field.kind === "string";
  if (!isAttribute && field.kind !== "extension" && field.kind !== "data") return undefined;
  const name = printedField(field);

  if (isAttribute && FIELDS_WITHOUT_PIPES.includes(name) && text.includes("|"))
    return [`"|" does not separate values. Write ${operatorForm("in", name, isNegated)}.`];

  const [, low, high] = RANGE.exec(text) ?? [];
  if (!isAttribute && low !== undefined)
    return [
      "Ranges are not supported.",
      isNegated ? `${name} < ${low} OR ${name} > ${high}` : `${name} >= ${low} AND ${name} <= ${high}`,
    ];

  if ((isAttribute ? /\D%$|^%(?![\da-f]{2})./i : /.[./]%$/).test(text))
    return ['The wildcard is "*", not "%".', text.replaceAll(/^%|%$/g, "*")];
  return undefined;
}

/** Reports an unquoted number with a unit, just read as the value of <, <=, > or >=. Returns whether it is one. */
function reportUnit(scanner: Scanner, value: Literal): boolean {
  const text = value.runs.join("*");
  const [, currency, number, attached] = /^([$€£¥]?)(-?\d+(?:\.\d+)?)([a-zµ%$€£¥]*)$/i.exec(text) ?? [];
  if (number === undefined) return false;
  const unit = currency || attached || take(scanner, UNIT_AFTER_SPACE)?.trim();
  if (unit === undefined) return false;
  scanner.report(
    value.position,
    `Numbers cannot have a unit such as ${quote(unit)}. Give the number in the unit that the events use. To compare as text, put it in quotes.`,
    { suggestion: number },
  );
  return true;
}

function formOf(operator: string): ((field: string) => string) | undefined {
  const name = operator.toLowerCase().replaceAll("_", "");
  return Object.hasOwn(FIELD_OPERATORS, name) ? FIELD_OPERATORS[name] : undefined;
}

function operatorForm(operator: string, field: string, isNegated: boolean): string {
  const form = formOf(operator)!(field);
  return isNegated ? (NEGATED_OPERATORS[operator.toLowerCase()]?.(field) ?? `NOT ${form}`) : form;
}

/** Whether the operator, just read, is the start of IS NOT. */
function isFollowedByNot(scanner: Scanner, operator: string): boolean {
  return operator.toLowerCase() === "is" && peek(scanner, /\s+not\s/iy) !== undefined;
}

function reportOperator(
  scanner: Scanner,
  position: number,
  operator: string,
  field: string,
  isNegated: boolean,
): void {
  const form = operatorForm(operator, field.slice(0, 100), isNegated);
  const name = operator.toUpperCase();
  const negatedName = name === "IS" ? "IS NOT" : `NOT ${name}`;
  const problem =
    name === "IN"
      ? "IN is written in upper case, between a field and a list in parentheses"
      : `${isNegated ? negatedName : name} is not an operator in Weir`;
  scanner.report(position, `${problem}. Write ${form}. To search for this word, put it in quotes.`);
}

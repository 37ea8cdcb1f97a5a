import { quote } from "../violations.ts";
import { isFieldName } from "./field.ts";
import { type Literal, peek, type Scanner, take } from "./scanner.ts";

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
  in: (field) => `${field} = a OR ${field} = b`,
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

/** In upper case these are operators wherever they stand. The rest of FIELD_OPERATORS are only after a field name. */
const SQL_KEYWORDS = /^(?:LIKE|ILIKE|IN|IS|EXISTS|BETWEEN|CONTAINS)$/;
const NEXT_WORD = /\s+(?:not\s+)?[a-z_]+(?=[\s("']|$)/iy;
const OPERAND = /\s*(?:\([^()]*\)?|\[[^\]]*\]?|"[^"]*"?|'[^']*'?|(?:not\s+)?[^\s()]+)/iy;
const QUOTE_AT_AN_END = /^[`´“”„‘’‚«»‹›]|[`“”«»]$/;
const UNITS = "ns|us|µs|ms|s|sec|secs|seconds|m|min|mins|minutes|h|hours|d|days|b|kb|mb|gb|tb|kib|mib|gib|%";
const UNIT_AFTER_SPACE = new RegExp(String.raw`\s+(?:${UNITS})(?=[\s)]|$)`, "iy");

/**
 * Reports a bare word, just read, that belongs to another language's syntax, and skips the rest of that construct.
 * Returns whether it did.
 */
export function reportForeignWord(scanner: Scanner, word: string, position: number): boolean {
  const next = peek(scanner, NEXT_WORD);
  const operator = next?.split(/\s+/).at(-1) ?? "";
  if (next !== undefined && isFieldName(word) && formOf(operator) !== undefined) {
    const at = scanner.at + next.length - operator.length;
    scanner.at += next.length;
    reportOperator(scanner, at, operator, word);
    if (operator.toLowerCase() !== "exists") take(scanner, OPERAND);
    if (operator.toLowerCase() === "between") take(scanner, /\s+and\s+[^\s()]+/iy);
    return true;
  }
  const following = peek(scanner, /\s+[^\s()]+/y)?.trim() ?? "";
  if (word.toLowerCase() === "exists" && isFieldName(following)) {
    take(scanner, OPERAND);
    reportOperator(scanner, position, word, following);
  } else if (SQL_KEYWORDS.test(word)) reportOperator(scanner, position, word, "FIELD");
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

/** Reports an unquoted `null` for a field that is either text or absent, and returns whether the value is one. */
export function reportNull(scanner: Scanner, field: string, op: string, value: Literal): boolean {
  if (value.isQuoted || value.runs.join("*").toLowerCase() !== "null") return false;
  scanner.report(
    value.position,
    `${field} is never null: it is either set or absent. To match the text, write "null" in quotes.`,
    {
      suggestion: op === "!=" ? `${field}:*` : `NOT ${field}:*`,
    },
  );
  return true;
}

/** Reports an unquoted number with a unit, just read as the value of <, <=, > or >=. Returns whether it is one. */
export function reportUnit(scanner: Scanner, value: Literal): boolean {
  if (value.isQuoted) return false;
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

function reportOperator(scanner: Scanner, position: number, operator: string, field: string): void {
  const form = formOf(operator)!(field.slice(0, 100));
  scanner.report(
    position,
    `${operator.toUpperCase()} is not an operator in Weir. Write ${form}. To search for this word, put it in quotes.`,
  );
}

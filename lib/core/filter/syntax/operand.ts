import { quote } from "../../violations.ts";
import { type SourceOperator } from "./condition.ts";
import { reportForeignQuotes } from "./foreign-syntax.ts";
import { peek, type Scanner, skipSpace, take, takeQuoted, type Literal, bareLiteral } from "./scanner.ts";

/** The list of operators, for error messages. */
export const OPERATORS = "one of = != < <= > >= : (has)";
const CORRECTIONS: Readonly<Record<string, SourceOperator>> = {
  "=>": ">=",
  "=<": "<=",
  "<>": "!=",
  "!==": "!=",
};

/**
 * Reads an operator. A mistyped one is reported and replaced by the likely intent. Returns undefined if there is no
 * operator.
 */
export function takeOperator(scanner: Scanner): SourceOperator | undefined {
  skipSpace(scanner);
  const position = scanner.at;
  const found = take(scanner, /[=<>:~]+|!=+/y);
  if (found === undefined) return undefined;
  if (/^(?:[=:<>]|!=|<=|>=)$/.test(found)) return found as SourceOperator;
  const intended = CORRECTIONS[found] ?? (/^=+$/.test(found) ? "=" : undefined);
  scanner.report(position, `Unknown operator ${quote(found)}.`, {
    expected: OPERATORS,
    ...(intended !== undefined && { suggestion: intended }),
  });
  return intended ?? "=";
}

/** Reads a condition's value. Reports an error and returns undefined if it is missing or invalid. */
export function takeValue(scanner: Scanner): Literal | undefined {
  skipSpace(scanner);
  const position = scanner.at;
  const first = scanner.text[position] ?? "";
  if (first === '"' || first === "'") return takeQuoted(scanner);
  const value = peek(scanner, VALUE);
  if (value !== undefined && !/^(?:AND|OR|NOT)$/.test(value)) {
    scanner.at += value.length;
    if (!scanner.isStored && reportForeignQuotes(scanner, value, position)) return undefined;
    const rest = value === "now" ? peek(scanner, /\s+[+-]\s*\d+[a-z]\b|[+-]\s+\d+[a-z]\b/y) : undefined;
    if (rest === undefined) return bareLiteral(value, position);
    scanner.at += rest.length;
    const suggestion = `now${rest.replaceAll(/\s/g, "")}`;
    scanner.report(position, "A relative time cannot contain spaces.", { suggestion });
    return undefined;
  }
  const hint = first === "(" ? " For a list of values, write FIELD IN (a, b)." : "";
  scanner.report(position, `Missing value after the operator.${hint}`, {
    expected: "a word, a number or a quoted string",
  });
  // Skip whatever is there instead, so that it does not cause a second error.
  take(scanner, /\([^()]*\)?|(?:[=<>!:~,]+\s*)+[^\s()"']*/y);
  return undefined;
}

/** An unquoted value. */
const VALUE = /(?:[^\s()"'=<>!,[\]\\&|]|&(?!&)|\|(?!\|))+/y;

import { quote } from "../violations.ts";
import { type WrittenOperator } from "./condition.ts";
import { peek, type Scan, skipSpace, take, takeQuoted, type Written, written } from "./scanner.ts";

/** The list of operators, for error messages. */
export const OPERATORS = "one of = != < <= > >= : (has)";
const MEANT: Readonly<Record<string, WrittenOperator>> = {
  "=>": ">=",
  "=<": "<=",
  "<>": "!=",
  "!==": "!=",
};

/**
 * Reads an operator. A mistyped one is reported and replaced by the likely intent. Returns undefined if there is no
 * operator.
 */
export function takeOperator(scan: Scan): WrittenOperator | undefined {
  skipSpace(scan);
  const position = scan.at;
  const found = take(scan, /[=<>:~]+|!=+/y);
  if (found === undefined) return undefined;
  if (/^(?:[=:<>]|!=|<=|>=)$/.test(found)) return found as WrittenOperator;
  const meant = MEANT[found] ?? (/^=+$/.test(found) ? "=" : undefined);
  scan.fault(position, `Unknown operator ${quote(found)}.`, {
    expected: OPERATORS,
    ...(meant !== undefined && { suggestion: meant }),
  });
  return meant ?? "=";
}

/** Reads a condition's value. Reports an error and returns undefined if it is missing or invalid. */
export function takeValue(scan: Scan): Written | undefined {
  skipSpace(scan);
  const position = scan.at;
  const first = scan.text[position] ?? "";
  if (first === '"' || first === "'") return takeQuoted(scan);
  const value = peek(scan, VALUE);
  if (value !== undefined && !/^(?:AND|OR|NOT)$/.test(value)) {
    scan.at += value.length;
    const rest = value === "now" ? peek(scan, /\s+[+-]\s*\d+[a-z]\b|[+-]\s+\d+[a-z]\b/y) : undefined;
    if (rest === undefined) return written(value, position);
    scan.at += rest.length;
    const suggestion = `now${rest.replaceAll(/\s/g, "")}`;
    scan.fault(position, "A relative time cannot contain spaces.", { suggestion });
    return undefined;
  }
  const hint = first === "(" ? " Value lists are not supported; write a = x OR a = y." : "";
  scan.fault(position, `Missing value after the operator.${hint}`, {
    expected: "a word, a number or a quoted string",
  });
  // Skip whatever is there instead, so that it does not cause a second error.
  take(scan, /\([^()]*\)?|(?:[=<>!:~,]+\s*)+[^\s()"']*/y);
  return undefined;
}

/** An unquoted value. */
const VALUE = /(?:[^\s()"'=<>!,[\]\\&|]|&(?!&)|\|(?!\|))+/y;

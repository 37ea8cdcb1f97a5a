import { joinFilters } from "../conjuncts.ts";
import { takeField } from "../field.ts";
import { type Filter } from "../tree.ts";
import { filterOf, numericFilterOf, type SourceOperator, timestampFilterOf } from "./condition.ts";
import { OPERATORS, takeOperator, takeValue } from "./operand.ts";
import { type Literal, peek, type Scanner, skipSpace, take } from "./scanner.ts";

/** With a space before the parenthesis, it is a word and a group. */
const CALL = /(?:number|timestamp)\(\s*/y;
const LIST_START = /\s+(?:NOT\s+)?IN\s*\(/y;
const REST_OF_LIST = /(?:"(?:[^"\\]|\\[^])*"?|'(?:[^'\\]|\\[^])*'?|[^"')])*\)?/y;

const FUNCTIONS = {
  number: { build: numericFilterOf, example: "number(data.amount) > 100" },
  timestamp: { build: timestampFilterOf, example: "timestamp(data.placedAt) >= now-1d" },
} as const;

/** Builds the condition on a field that was already read. Returns undefined if either is invalid. */
type Build = (op: SourceOperator, value: Literal) => Filter | undefined;

/** Whether `number(` or `timestamp(` comes next. */
export function isAtCall(scanner: Scanner): boolean {
  return peek(scanner, CALL) !== undefined;
}

/** Whether `IN (` or `NOT IN (` comes next, after white space. A stored filter has no lists. */
export function isAtList(scanner: Scanner): boolean {
  return !scanner.isStored && peek(scanner, LIST_START) !== undefined;
}

/** Reads a field and what it is compared with. Reports an error and returns undefined if the condition is invalid. */
export function takeCondition(scanner: Scanner): Filter | undefined {
  const position = scanner.at;
  const field = takeField(scanner);
  const build: Build = (op, value) => field && filterOf(scanner, { position, field, op, value });
  if (isAtList(scanner)) return takeList(scanner, field?.kind === "tags" ? ":" : "=", build);
  return takeComparison(scanner, build);
}

/** Like {@link takeCondition}, for a field inside a function. */
export function takeCall(scanner: Scanner): Filter | undefined {
  const position = scanner.at;
  const name = take(scanner, CALL)!.startsWith("number") ? "number" : "timestamp";
  const isPath = peek(scanner, /data\b/y) !== undefined;
  const field = isPath ? takeField(scanner) : undefined;
  if (!isPath || take(scanner, /\s*\)/y) === undefined) {
    scanner.report(scanner.at, `${name}() takes one path in the payload, as in ${FUNCTIONS[name].example}.`, {
      expected: isPath ? ")" : "data.PATH",
    });
    // Skip the rest of the argument, so that it does not cause a second error.
    take(scanner, /[^)=<>!]*\)?/y);
  }
  const build: Build = (op, value) => {
    if (field?.kind !== "data") return undefined;
    if (op !== ":") return FUNCTIONS[name].build(scanner, { field, op, value });
    scanner.report(
      position,
      `${name}() does not support ":". For the elements of an array, put [*] in the path.`,
      { expected: "one of = != < <= > >=" },
    );
    return undefined;
  };
  return isAtList(scanner) ? takeList(scanner, "=", build) : takeComparison(scanner, build);
}

function takeComparison(scanner: Scanner, build: Build): Filter | undefined {
  skipSpace(scanner);
  const missing = scanner.at;
  const op = takeOperator(scanner);
  if (op === undefined) {
    scanner.report(missing, "Missing operator after the field.", { expected: OPERATORS });
    return undefined;
  }
  const value = takeValue(scanner);
  return value && build(op, value);
}

/** Reads `IN (a, b)` as the alternatives that compare the field with each value by `op`. */
function takeList(scanner: Scanner, op: SourceOperator, build: Build): Filter | undefined {
  const isNegated = take(scanner, LIST_START)!.includes("NOT");
  const alternatives: Filter[] = [];
  do {
    skipSpace(scanner);
    if (peek(scanner, /[,)]|$/y) !== undefined)
      return abandonList(scanner, "Missing value in the list.", "a value");
    const value = takeValue(scanner);
    const alternative = value && build(op, value);
    if (alternative !== undefined) alternatives.push(alternative);
    skipSpace(scanner);
  } while (take(scanner, /,/y) !== undefined);
  if (take(scanner, /\)/y) === undefined)
    return abandonList(scanner, "Missing comma or closing parenthesis in the list.", ", or )");
  const any = joinFilters("or", alternatives);
  return any !== undefined && isNegated ? { kind: "not", of: any } : any;
}

/** Reports an error, and skips the rest of the list so that it does not cause a second one. */
function abandonList(scanner: Scanner, description: string, expected: string): undefined {
  scanner.report(scanner.at, description, { expected });
  take(scanner, REST_OF_LIST);
}

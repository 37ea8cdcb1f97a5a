import { quote } from "../violations.ts";
import { type Result } from "../reason.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { isAtCall, isAtList, takeCall, takeCondition } from "./syntax/comparison.ts";
import { joinFilters } from "./conjuncts.ts";
import { MAX_CONDITIONS, MAX_DEPTH, MAX_FILTER_BYTES, MAX_LIST_VALUES } from "./limits.ts";
import { countedConditions } from "./lists.ts";
import { reportForeignWord } from "./syntax/foreign-syntax.ts";
import { takeOperator, takeValue } from "./syntax/operand.ts";
import { printFilter } from "./print.ts";
import {
  createScanner,
  peek,
  type Scanner,
  skipSpace,
  take,
  takeQuoted,
  type Literal,
  bareLiteral,
} from "./syntax/scanner.ts";
import { conditionsOf, type Filter } from "./tree.ts";

/** An error travels in gRPC's headers, so it cannot quote a long filter twice. */
const MAX_READING_BYTES = 500;
const READINGS = " Write either ";

/**
 * Parses a filter (see docs/reference/filter.md). The value is undefined if the text is blank. Never throws, and takes linear
 * time.
 *
 * On failure, returns every error found. Each has `position` in its metadata (an offset in UTF-16 units) and, if
 * applicable, `expected` and `suggestion`.
 *
 * @param allowedFields restricts the filter to these fields. Full-text search needs "data".
 */
export function parseFilter(text: string, allowedFields?: readonly string[]): Result<Filter | undefined> {
  const scanner = createScanner(text, allowedFields);
  const parsed = parse(scanner);
  if (!parsed.ok || scanner.ambiguousAt === undefined) return parsed;
  const andFirst = takeExpression({ ...createScanner(text), isAndFirst: true }, 0);
  const readings = [printFilter(andFirst), printFilter(parsed.value)];
  const [first, second] = readings.some((each) => utf8Length(each) > MAX_READING_BYTES)
    ? ["(a AND b) OR c", "a AND (b OR c)"]
    : readings;
  scanner.report(
    scanner.ambiguousAt,
    `The filter mixes AND and OR without parentheses.${READINGS}\`${first}\` or \`${second}\`.`,
  );
  return scanner.result(() => undefined);
}

/**
 * Parses a filter that `parseFilter` accepted when it was stored. It skips the checks for other query languages and for
 * timestamps compared as text, IN is a word, and OR binds tighter than AND, so that a stored filter stays valid and keeps
 * its meaning. `toSavedText` gives the text to store.
 */
export function parseStoredFilter(text: string): Result<Filter | undefined> {
  return parse(createScanner(text, undefined, true));
}

/** Parses a text that may be either a user's new filter or a stored one. */
export function parseNewOrStoredFilter(text: string): Result<Filter | undefined> {
  const parsed = parseFilter(text);
  return parsed.ok ? parsed : parseStoredFilter(text);
}

/** Removes the readings of an ambiguous filter from the description of its error, because they quote the whole filter. */
export function withoutReadings(description: string): string {
  return description.split(READINGS)[0]!;
}

function parse(scanner: Scanner): Result<Filter | undefined> {
  const { text } = scanner;
  const bytes = utf8Length(text);
  const invalidAt = text.isWellFormed() ? text.indexOf("\0") : 0;
  if (bytes > MAX_FILTER_BYTES)
    reportTooLarge(scanner, `The filter is ${bytes} bytes long`, bytes, MAX_FILTER_BYTES, "bytes");
  else if (invalidAt >= 0)
    scanner.report(invalidAt, "The filter cannot contain U+0000 or an unpaired surrogate.");
  else {
    const filter = takeExpression(scanner, 0);
    if (filter !== undefined) checkSize(scanner, filter);
    return scanner.result(() => filter);
  }
  return scanner.result(() => undefined);
}

function reportTooLarge(scanner: Scanner, what: string, actual: number, limit: number, unit: string): void {
  const metadata = { limit: String(limit), actual: String(actual), unit };
  scanner.report(0, `${what}; the limit is ${limit}.`, metadata);
}

function checkSize(scanner: Scanner, filter: Filter): void {
  const counted = countedConditions(filter);
  const conditions = scanner.isStored ? conditionsOf(filter).length : counted.length;
  const values = counted.filter((each) => each.length > 1).flat().length;
  const depth = depthOf(filter);
  if (values > MAX_LIST_VALUES && !scanner.isStored)
    reportTooLarge(scanner, `The filter's lists have ${values} values`, values, MAX_LIST_VALUES, "values");
  if (conditions > MAX_CONDITIONS)
    reportTooLarge(
      scanner,
      `The filter has ${conditions} conditions`,
      conditions,
      MAX_CONDITIONS,
      "conditions",
    );
  if (depth > MAX_DEPTH)
    reportTooLarge(scanner, `The filter is nested ${depth} levels deep`, depth, MAX_DEPTH, "levels");
  const bytes = utf8Length(printFilter(filter));
  if (bytes > MAX_FILTER_BYTES)
    reportTooLarge(
      scanner,
      `The filter's canonical form is ${bytes} bytes long`,
      bytes,
      MAX_FILTER_BYTES,
      "bytes",
    );
}

function depthOf(filter: Filter): number {
  switch (filter.kind) {
    case "and":
    case "or":
      return 1 + Math.max(...filter.of.map(depthOf));
    case "not":
      return 1 + depthOf(filter.of);
    case "visible":
    case "erased":
    case "compare":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      return 1;
  }
}

/** Reads up to the closing parenthesis or the end of the text. Returns undefined if no condition is valid. */
function takeExpression(scanner: Scanner, depth: number): Filter | undefined {
  const [outer, inner] = scanner.isAndFirst ? (["or", "and"] as const) : (["and", "or"] as const);
  const all: Filter[][] = [];
  let firstOr: number | undefined;
  let open: { readonly word: string; readonly position: number } | undefined;
  let hasLeft = false;
  for (skipSpace(scanner); scanner.at < scanner.text.length; skipSpace(scanner)) {
    const position = scanner.at;
    if (scanner.text[position] === ")") {
      if (depth > 0) break;
      scanner.at += 1;
      scanner.report(position, "Unmatched closing parenthesis.");
      continue;
    }
    const word = takeConnective(scanner);
    if (word !== undefined) {
      if (!hasLeft || open !== undefined)
        scanner.report(position, `Missing condition before ${word}.`, { expected: "a condition" });
      open = { word, position };
      if (word === "OR") firstOr ??= position;
      continue;
    }
    const filter = takeTerm(scanner, depth);
    const joiner = open?.word === "OR" ? "or" : "and";
    if (filter !== undefined && joiner === inner && all.length > 0) all.at(-1)?.push(filter);
    else if (filter !== undefined) all.push([filter]);
    open = undefined;
    hasLeft = true;
    checkEndOfTerm(scanner);
  }
  if (open !== undefined)
    scanner.report(open.position, `Missing condition after ${open.word}.`, { expected: "a condition" });
  if (all.length > 1 && all.some((each) => each.length > 1)) scanner.ambiguousAt ??= firstOr;
  return joinFilters(
    outer,
    all.map((each) => joinFilters(inner, each)).filter((each) => each !== undefined),
  );
}

const CONNECTIVES: Readonly<Record<string, "AND" | "OR">> = { and: "AND", or: "OR", "&&": "AND", "||": "OR" };

/** Reads AND or OR. Other spellings, such as "and" or "||", are reported and treated as the keyword. */
function takeConnective(scanner: Scanner): "AND" | "OR" | undefined {
  const position = scanner.at;
  const found = peek(scanner, /(?:and|or)(?=[\s()]|$)(?!\s*(?:[=<>:~]|!=))|&&|\|\|/iy);
  const connective = CONNECTIVES[found?.toLowerCase() ?? ""];
  if (found === undefined || connective === undefined) return undefined;
  scanner.at += found.length;
  if (found !== connective) {
    const hint = /\w/.test(found) ? " To search for this word, put it in quotes." : "";
    scanner.report(position, `Use upper-case ${connective} to combine conditions.${hint}`, {
      suggestion: connective,
    });
  }
  return connective;
}

/**
 * Reads a condition or a group, with any negation before it. Reports an error and returns undefined if it is invalid.
 */
function takeTerm(scanner: Scanner, depth: number): Filter | undefined {
  let isNegated = false;
  for (;;) {
    const position = scanner.at;
    const sign = take(scanner, /-(?=[^\s)])|not(?=[\s()"']|$)(?!\s*(?:[=<>:~]|!=))|!(?![=~])/iy);
    if (sign === undefined) break;
    if (sign !== "-" && sign !== "NOT")
      scanner.report(position, 'Use upper-case NOT or "-" to negate a condition.', {
        suggestion: "NOT",
      });
    skipSpace(scanner);
    if (/^[)]?$/.test(scanner.text[scanner.at] ?? "")) {
      scanner.report(position, `Missing condition after ${sign}.`, { expected: "a condition" });
      return undefined;
    }
    isNegated = !isNegated;
  }
  const filter = takeSimple(scanner, depth, isNegated);
  if (filter === undefined || !isNegated) return filter;
  return filter.kind === "not" ? filter.of : { kind: "not", of: filter };
}

function takeSimple(scanner: Scanner, depth: number, isNegated: boolean): Filter | undefined {
  const position = scanner.at;
  const first = scanner.text[position] ?? "";
  if (first === "(") return takeGroup(scanner, depth);
  if (first === '"' || first === "'") return takePhrase(scanner);
  if (isAtCall(scanner)) return takeCall(scanner);
  const word = peek(scanner, WORD);
  if (word === undefined || /^-+$/.test(word)) {
    const stray = take(scanner, STRAY) ?? "";
    scanner.report(position, `A condition cannot start with ${quote(stray)}.`, { expected: "a condition" });
    return undefined;
  }
  scanner.at += word.length;
  const isField =
    isAtList(scanner) ||
    peek(scanner, /\[|\s*(?:[=<>:~]|!=)/y) !== undefined ||
    (word.endsWith(".") && peek(scanner, /["']/y) !== undefined);
  if (!isField)
    return !scanner.isStored && reportForeignWord(scanner, word, position, isNegated)
      ? undefined
      : textFilter(scanner, bareLiteral(word, position));
  scanner.at = position;
  return takeCondition(scanner);
}

/** A bare word, or a field name including its dots. */
const WORD = /(?:[^\s()"'=<>!:,[\]\\&|~]|&(?!&)|\|(?!\|))+/y;
const STRAY = /[-=<>!:~]+|[^]/y;

function takeGroup(scanner: Scanner, depth: number): Filter | undefined {
  const position = scanner.at;
  if (depth >= MAX_DEPTH) {
    const metadata = { limit: String(MAX_DEPTH), unit: "levels" };
    scanner.report(
      position,
      `Parentheses are nested too deeply; the limit is ${MAX_DEPTH} levels.`,
      metadata,
    );
    skipGroup(scanner);
    return undefined;
  }
  scanner.at += 1;
  skipSpace(scanner);
  const isEmpty = scanner.text[scanner.at] === ")";
  const filter = takeExpression(scanner, depth + 1);
  if (isEmpty) scanner.report(position, "Empty parentheses.", { expected: "a condition" });
  if (take(scanner, /\)/y) === undefined)
    scanner.report(position, "Missing closing parenthesis.", { expected: ")" });
  return filter;
}

function skipGroup(scanner: Scanner): void {
  let open = 0;
  do {
    const part = take(scanner, /"(?:[^"\\]|\\[^])*"?|'(?:[^'\\]|\\[^])*'?|[()]|[^"'()]+/y);
    if (part === "(") open += 1;
    else if (part === ")") open -= 1;
  } while (open > 0 && scanner.at < scanner.text.length);
}

function takePhrase(scanner: Scanner): Filter | undefined {
  const phrase = takeQuoted(scanner);
  const follows = peek(scanner, /\s*(?:[=<>:~]+|!=)|\.|\[/y);
  if (follows === undefined) return textFilter(scanner, phrase);
  scanner.report(phrase.position, "Field names cannot be quoted.", {
    suggestion: phrase.runs.join("*"),
  });
  take(scanner, /[.[][^\s=<>:]*/y);
  if (takeOperator(scanner) !== undefined) takeValue(scanner);
  return undefined;
}

function textFilter(scanner: Scanner, { position, runs }: Literal): Filter | undefined {
  if (scanner.allowedFields?.includes("data") === false) {
    const expected = `a condition on one of ${scanner.allowedFields.join(", ")}`;
    scanner.report(position, "Full-text search is not supported here.", { expected });
    return undefined;
  }
  if (runs.length === 1 && runs[0] !== "") return { kind: "text", text: runs[0] ?? "" };
  const problem =
    runs.length === 1
      ? "The search phrase is empty."
      : String.raw`Full-text search matches whole words and does not support wildcards. For a literal asterisk, write \* inside quotes.`;
  scanner.report(position, problem, {
    expected: "whole words, or a wildcard on a field, such as type = com.acme.*",
  });
  return undefined;
}

/** A condition must be followed by a space, a closing parenthesis or the end. Reports and skips anything else. */
function checkEndOfTerm(scanner: Scanner): void {
  const position = scanner.at;
  if (/[\s)]/.test(scanner.text[position - 1] ?? "")) return;
  const rest = take(scanner, /(?!&&|\|\|)[^\s)]+/y);
  if (rest === undefined) return;
  const isCall = rest.startsWith("(");
  const description = isCall
    ? "The only functions are number(data.PATH) and timestamp(data.PATH). To start a group, put a space before the parenthesis."
    : `Unexpected ${quote(rest)}. Put text with special characters in quotes.`;
  scanner.report(position, description, {
    expected: "a space, a closing parenthesis or the end of the filter",
  });
}

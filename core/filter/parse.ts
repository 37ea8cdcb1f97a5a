import { quote } from "../violations.ts";
import { type Result } from "../reason.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { filterOf } from "./condition.ts";
import { takeField } from "./field.ts";
import { OPERATORS, takeOperator, takeValue } from "./operand.ts";
import { printFilter } from "./print.ts";
import {
  createScan,
  peek,
  type Scan,
  skipSpace,
  take,
  takeQuoted,
  type Written,
  written,
} from "./scanner.ts";
import { type Filter } from "./tree.ts";

/** The size limit of a filter in UTF-8 bytes. It applies to the text as written and to its canonical form. */
export const MAX_FILTER_BYTES = 4_096;
/** The depth limit for the filter tree (a single condition has depth 1) and for nested parentheses. */
export const MAX_DEPTH = 16;
/** The limit on conditions in a filter. `data.PATH:VALUE` counts as two. */
export const MAX_CONDITIONS = 64;

/**
 * Parses a filter (see docs/filter.md). The value is undefined if the text is blank. Never throws, and takes linear
 * time.
 *
 * On failure, returns every error found. Each has `position` in its metadata (an offset in UTF-16 units) and, if
 * applicable, `expected` and `suggestion`.
 *
 * @param allowedFields restricts the filter to these fields and disables full-text search.
 */
export function parseFilter(text: string, only?: readonly string[]): Result<Filter | undefined> {
  const scan = createScan(text, only);
  const bytes = utf8Length(text);
  const strange = text.isWellFormed() ? text.indexOf("\0") : 0;
  if (bytes > MAX_FILTER_BYTES)
    tooLarge(scan, `The filter is ${bytes} bytes long`, bytes, MAX_FILTER_BYTES, "bytes");
  else if (strange >= 0) scan.fault(strange, "The filter cannot contain U+0000 or an unpaired surrogate.");
  else {
    const filter = takeExpression(scan, 0);
    if (filter !== undefined) checkSize(scan, filter);
    return scan.result(() => filter);
  }
  return scan.result(() => undefined);
}

function tooLarge(scan: Scan, what: string, actual: number, limit: number, unit: string): void {
  const metadata = { limit: String(limit), actual: String(actual), unit };
  scan.fault(0, `${what}; the limit is ${limit}.`, metadata);
}

function checkSize(scan: Scan, filter: Filter): void {
  const conditions = conditionsOf(filter);
  const depth = depthOf(filter);
  if (conditions > MAX_CONDITIONS)
    tooLarge(scan, `The filter has ${conditions} conditions`, conditions, MAX_CONDITIONS, "conditions");
  if (depth > MAX_DEPTH)
    tooLarge(scan, `The filter is nested ${depth} levels deep`, depth, MAX_DEPTH, "levels");
  const bytes = utf8Length(printFilter(filter));
  if (bytes > MAX_FILTER_BYTES)
    tooLarge(scan, `The filter's canonical form is ${bytes} bytes long`, bytes, MAX_FILTER_BYTES, "bytes");
}

function conditionsOf(filter: Filter): number {
  if (filter.kind === "not") return conditionsOf(filter.of);
  if (!("of" in filter)) return 1;
  return filter.of.reduce((sum, each) => sum + conditionsOf(each), 0);
}

function depthOf(filter: Filter): number {
  if (filter.kind === "not") return 1 + depthOf(filter.of);
  return "of" in filter ? 1 + Math.max(...filter.of.map(depthOf)) : 1;
}

/** Reads up to the closing parenthesis or the end of the text. Returns undefined if no condition is valid. */
function takeExpression(scan: Scan, depth: number): Filter | undefined {
  const all: Filter[][] = [];
  let open: { readonly word: string; readonly position: number } | undefined;
  let hasLeft = false;
  for (skipSpace(scan); scan.at < scan.text.length; skipSpace(scan)) {
    const position = scan.at;
    if (scan.text[position] === ")") {
      if (depth > 0) break;
      scan.at += 1;
      scan.fault(position, "Unmatched closing parenthesis.");
      continue;
    }
    const word = takeJoint(scan);
    if (word !== undefined) {
      if (!hasLeft || open !== undefined)
        scan.fault(position, `Missing condition before ${word}.`, { expected: "a condition" });
      open = { word, position };
      continue;
    }
    const filter = takeTerm(scan, depth);
    if (filter !== undefined && open?.word === "OR" && all.length > 0) all.at(-1)?.push(filter);
    else if (filter !== undefined) all.push([filter]);
    open = undefined;
    hasLeft = true;
    checkEndOfTerm(scan);
  }
  if (open !== undefined)
    scan.fault(open.position, `Missing condition after ${open.word}.`, { expected: "a condition" });
  return joined(
    "and",
    all.map((each) => joined("or", each)).filter((each) => each !== undefined),
  );
}

function joined(kind: "and" | "or", filters: readonly Filter[]): Filter | undefined {
  const of = filters.flatMap((filter) => (filter.kind === kind ? filter.of : [filter]));
  return of.length > 1 ? { kind, of } : of[0];
}

const JOINTS: Readonly<Record<string, "AND" | "OR">> = { and: "AND", or: "OR", "&&": "AND", "||": "OR" };

/** Reads AND or OR. Other spellings, such as "and" or "||", are reported and treated as the keyword. */
function takeJoint(scan: Scan): "AND" | "OR" | undefined {
  const position = scan.at;
  const found = peek(scan, /(?:and|or)(?=[\s()]|$)(?!\s*(?:[=<>:~]|!=))|&&|\|\|/iy);
  const joint = JOINTS[found?.toLowerCase() ?? ""];
  if (found === undefined || joint === undefined) return undefined;
  scan.at += found.length;
  if (found !== joint) {
    const words = /\w/.test(found) ? " To search for this word, put it in quotes." : "";
    scan.fault(position, `Use upper-case ${joint} to combine conditions.${words}`, { suggestion: joint });
  }
  return joint;
}

/**
 * Reads a condition or a group, with any negation before it. Reports an error and returns undefined if it is invalid.
 */
function takeTerm(scan: Scan, depth: number): Filter | undefined {
  let isNegated = false;
  for (;;) {
    const position = scan.at;
    const sign = take(scan, /-(?=[^\s)])|not(?=[\s()"']|$)(?!\s*(?:[=<>:~]|!=))|!(?![=~])/iy);
    if (sign === undefined) break;
    if (sign !== "-" && sign !== "NOT")
      scan.fault(position, 'Use upper-case NOT or "-" to negate a condition.', {
        suggestion: "NOT",
      });
    skipSpace(scan);
    if (/^[)]?$/.test(scan.text[scan.at] ?? "")) {
      scan.fault(position, `Missing condition after ${sign}.`, { expected: "a condition" });
      return undefined;
    }
    isNegated = !isNegated;
  }
  const filter = takeSimple(scan, depth);
  if (filter === undefined || !isNegated) return filter;
  return filter.kind === "not" ? filter.of : { kind: "not", of: filter };
}

function takeSimple(scan: Scan, depth: number): Filter | undefined {
  const position = scan.at;
  const first = scan.text[position] ?? "";
  if (first === "(") return takeBracket(scan, depth);
  if (first === '"' || first === "'") return takePhrase(scan);
  const word = peek(scan, WORD);
  if (word === undefined || /^-+$/.test(word)) {
    const stray = take(scan, STRAY) ?? "";
    scan.fault(position, `A condition cannot start with ${quote(stray)}.`, { expected: "a condition" });
    return undefined;
  }
  scan.at += word.length;
  const isField =
    peek(scan, /\[|\s*(?:[=<>:~]|!=)/y) !== undefined ||
    (word.endsWith(".") && peek(scan, /["']/y) !== undefined);
  if (!isField) return textFilter(scan, written(word, position));
  scan.at = position;
  return takeCondition(scan);
}

/** A bare word, or a field name including its dots. */
const WORD = /(?:[^\s()"'=<>!:,[\]\\&|~]|&(?!&)|\|(?!\|))+/y;
const STRAY = /[-=<>!:~]+|[^]/y;

function takeBracket(scan: Scan, depth: number): Filter | undefined {
  const position = scan.at;
  if (depth >= MAX_DEPTH) {
    const metadata = { limit: String(MAX_DEPTH), unit: "levels" };
    scan.fault(position, `Parentheses are nested too deeply; the limit is ${MAX_DEPTH} levels.`, metadata);
    passBracket(scan);
    return undefined;
  }
  scan.at += 1;
  skipSpace(scan);
  const isEmpty = scan.text[scan.at] === ")";
  const filter = takeExpression(scan, depth + 1);
  if (isEmpty) scan.fault(position, "Empty parentheses.", { expected: "a condition" });
  if (take(scan, /\)/y) === undefined)
    scan.fault(position, "Missing closing parenthesis.", { expected: ")" });
  return filter;
}

function passBracket(scan: Scan): void {
  let open = 0;
  do {
    const part = take(scan, /"(?:[^"\\]|\\[^])*"?|'(?:[^'\\]|\\[^])*'?|[()]|[^"'()]+/y);
    if (part === "(") open += 1;
    else if (part === ")") open -= 1;
  } while (open > 0 && scan.at < scan.text.length);
}

function takePhrase(scan: Scan): Filter | undefined {
  const phrase = takeQuoted(scan);
  const follows = peek(scan, /\s*(?:[=<>:~]+|!=)|\.|\[/y);
  if (follows === undefined) return textFilter(scan, phrase);
  scan.fault(phrase.position, "Field names cannot be quoted.", {
    suggestion: phrase.runs.join("*"),
  });
  take(scan, /[.[][^\s=<>:]*/y);
  if (takeOperator(scan) !== undefined) takeValue(scan);
  return undefined;
}

function textFilter(scan: Scan, { position, runs }: Written): Filter | undefined {
  if (scan.only !== undefined) {
    const expected = `a condition on one of ${scan.only.join(", ")}`;
    scan.fault(position, "Full-text search is not supported here.", { expected });
    return undefined;
  }
  if (runs.length === 1 && runs[0] !== "") return { kind: "text", text: runs[0] ?? "" };
  const problem =
    runs.length === 1
      ? "The search phrase is empty."
      : String.raw`Full-text search matches whole words and does not support wildcards. For a literal asterisk, write \* inside quotes.`;
  scan.fault(position, problem, {
    expected: "whole words, or a wildcard on a field, such as type = com.acme.*",
  });
  return undefined;
}

function takeCondition(scan: Scan): Filter | undefined {
  const position = scan.at;
  const field = takeField(scan);
  skipSpace(scan);
  const missing = scan.at;
  const op = takeOperator(scan);
  if (op === undefined) {
    scan.fault(missing, "Missing operator after the field.", { expected: OPERATORS });
    return undefined;
  }
  const value = takeValue(scan);
  return value && field && filterOf(scan, { position, field, op, value });
}

/** A condition must be followed by a space, a closing parenthesis or the end. Reports and skips anything else. */
function checkEndOfTerm(scan: Scan): void {
  const position = scan.at;
  if (/[\s)]/.test(scan.text[position - 1] ?? "")) return;
  const rest = take(scan, /(?!&&|\|\|)[^\s)]+/y);
  if (rest === undefined) return;
  const isCall = rest.startsWith("(");
  const description = isCall
    ? "Functions are not supported. To start a group, put a space before the parenthesis."
    : `Unexpected ${quote(rest)}. Put text with special characters in quotes.`;
  scan.fault(position, description, { expected: "a space, a closing parenthesis or the end of the filter" });
}

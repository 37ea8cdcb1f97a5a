import { fullTextOf } from "#core/filter/full-text.ts";
import {
  type Comparison,
  type Condition,
  type ConstantValue,
  type Filter,
  type Glob,
  type NumberValue,
  type Operator,
  type Segment,
  type SeverityValue,
  type StringValue,
} from "#core/filter/tree.ts";
import {
  ANY_ELEMENT,
  attributeTerms,
  dataTerms,
  extensionNumberTerms,
  extensionTerms,
  idTerm,
  INCOMPLETE_TERM,
  type JsonScalar,
  numberTerms,
  severityTerm,
  tagTerm,
  type TermSegment,
  wordTerms,
} from "#core/search/terms.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

/**
 * The terms that an event must have to match, unless it has INCOMPLETE_TERM: a list of terms, or a combination of such
 * lists.
 */
export type RequiredTerms =
  | { readonly kind: "terms"; /** One or more. */ readonly all: readonly number[] }
  | {
      readonly kind: "and" | "or";
      /** Two or more. In an "and", the plain list of terms comes first. */ readonly of: readonly RequiredTerms[];
    };

/** The terms that every match has; undefined if there are none, so the term index cannot help. */
export function requiredTerms(filter: Filter): RequiredTerms | undefined {
  switch (filter.kind) {
    case "and": {
      const required = filter.of.map(requiredTerms).filter((each) => each !== undefined);
      const all = required.flatMap((each) => (each.kind === "terms" ? each.all : []));
      const others = required.filter(({ kind }) => kind !== "terms");
      const parts = [...(all.length > 0 ? [requireAll(all)!] : []), ...others];
      return parts.length > 1 ? { kind: "and", of: parts } : parts[0];
    }
    case "or": {
      const required = filter.of.map(requiredTerms).filter((each) => each !== undefined);
      return required.length < filter.of.length ? undefined : { kind: "or", of: required };
    }
    case "not":
    case "erased":
      return undefined;
    case "visible":
      return requireAll(extensionTerms(TENANT_EXTENSION, filter.to.tenant));
    default:
      return termsOfCondition(filter);
  }
}

function requireAll(terms: readonly number[]): RequiredTerms | undefined {
  return terms.length === 0 ? undefined : { kind: "terms", all: [...new Set(terms)] };
}

function requireAny(terms: readonly number[]): RequiredTerms | undefined {
  return terms.length > 1 ? { kind: "or", of: terms.map((term) => requireAll([term])!) } : requireAll(terms);
}

function termsOfCondition(condition: Condition): RequiredTerms | undefined {
  switch (condition.kind) {
    case "text":
      return termsOfText(condition.text);
    case "glob":
      return requireAll(termsOfGlob(condition));
    case "numeric":
    case "present":
      return undefined;
    case "compare":
      return termsOfComparison(condition);
  }
}

function termsOfText(text: string): RequiredTerms | undefined {
  const { terms, integer } = fullTextOf(text);
  // An integer is one word, and has a term as a number exactly if it has one as a word.
  return integer === undefined ? requireAll(terms) : requireAny([...terms, ...integer.terms]);
}

function termsOfComparison({ field, op, value }: Comparison): RequiredTerms | undefined {
  if (value.kind === "severity") {
    const [low, high] = severitiesOf(op, value);
    return requireAny(Array.from({ length: high - low + 1 }, (_, more) => severityTerm(low + more)));
  }
  if (op !== "=" && field.kind === "data" && value.kind === "number") {
    const number = Number(value.decimal);
    const [from, to] = op === "<" || op === "<=" ? [-Infinity, number] : [number, Infinity];
    return requireAny(numberTerms(field.path.map(termSegment), from, to));
  }
  if (op !== "=" || value.kind === "time" || value.kind === "now") return undefined;
  const scalar = scalarOf(value);
  switch (field.kind) {
    case "data":
      return requireAll(dataTerms(field.path.map(termSegment), scalar));
    case "extension":
      return requireAll(
        value.kind === "number"
          ? extensionNumberTerms(field.name, value.decimal)
          : extensionTerms(field.name, String(scalar)),
      );
    case "string":
      if (field.name === "principal") return undefined;
      return requireAll(
        field.name === "id" ? [idTerm(String(scalar))] : attributeTerms(field.name, String(scalar)),
      );
    case "tags":
      return requireAll([tagTerm(String(scalar))]);
    case "time":
    case "severity":
    case "position":
      return undefined;
  }
}

/** The range of severity numbers that satisfy the comparison; low > high if none does. */
function severitiesOf(op: Operator, { low, high }: SeverityValue): readonly [low: number, high: number] {
  switch (op) {
    case "=":
      return [low, high];
    case "<":
      return [1, low - 1];
    case "<=":
      return [1, high];
    case ">":
      return [high + 1, 24];
    case ">=":
      return [low, 24];
  }
}

/** A number's term comes from its double. Rounding is harmless, because equal numbers round to equal doubles. */
function scalarOf(value: StringValue | NumberValue | ConstantValue): JsonScalar {
  if (value.kind === "string") return value.text;
  return value.kind === "number" ? Number(value.decimal) : value.value;
}

/** Terms do not record array indexes. */
function termSegment(segment: Segment): TermSegment {
  return typeof segment === "number" ? ANY_ELEMENT : segment;
}

function hasIndexedWords(field: Glob["field"]): boolean {
  switch (field.kind) {
    case "string":
      return TOKENIZED_ATTRIBUTES.has(field.name);
    case "extension":
    case "data":
    case "tags":
      return true;
  }
}

/** The terms of the glob's complete words, if the field's words are indexed. */
function termsOfGlob({ field, runs }: Glob): readonly number[] {
  if (!hasIndexedWords(field)) return [];
  return runs.flatMap((run, index) =>
    wholeWords(run, index === 0, index === runs.length - 1).flatMap(wordTerms),
  );
}

/** The attributes whose words are indexed. */
const TOKENIZED_ATTRIBUTES: ReadonlySet<string> = new Set(["type", "source", "subject"]);

// A word next to a wildcard may continue into it, so it is not complete. Nor are hexadecimal digits next to a hyphen:
// they may be part of a UUID, which is one word.
const WORD = /[\p{L}\p{M}\p{N}]+(?:-[\p{L}\p{M}\p{N}]+)*/gu;
const HEXADECIMAL = /^[0-9a-f]+$/;

function wholeWords(run: string, isFirst: boolean, isLast: boolean): readonly string[] {
  const lower = run.toLowerCase();
  const words: string[] = [];
  for (const { 0: found, index } of lower.matchAll(WORD)) {
    const [start, end] = [index, index + found.length];
    const parts = found.split("-");
    parts.forEach((part, at) => {
      const isCut =
        (at === 0 && start === 0 && !isFirst) || (at === parts.length - 1 && end === lower.length && !isLast);
      const touchesHyphen = at > 0 || at < parts.length - 1 || lower[start - 1] === "-" || lower[end] === "-";
      if (!isCut && !(touchesHyphen && HEXADECIMAL.test(part))) words.push(part);
    });
  }
  return words;
}

/**
 * The maximum number of term lists compiled as separate conditions. Longer queries are rare, and each count needs its
 * own plan.
 */
const MAX_LISTS = 4;

/**
 * SQL: the required terms as a condition that the term index serves. `within` is a further condition that restricts the
 * lookup to a time range. The result is a single lookup if possible, because every lookup reads the whole pending list.
 * With several lookups, each repeats `within`; otherwise PostgreSQL would fetch all events in the range and all events
 * with the terms, and intersect them.
 */
export function compileTermLookup(required: RequiredTerms, parameters: Parameters, within?: string): string {
  const lists = listsOf(required);
  if (lists.length <= MAX_LISTS && lists.every((list) => list !== undefined)) {
    const all = lists.map((list) => `terms && ${parameters.bind([...list, INCOMPLETE_TERM], "int4[]")}`);
    return `(${(within === undefined ? all : [...all, within]).join(" and ")})`;
  }
  const alternatives = compileAlternatives(
    required.kind === "or" ? required.of : [required],
    [INCOMPLETE_TERM],
    parameters,
  );
  if (within === undefined) return anyOf(alternatives);
  return anyOf(alternatives.map((alternative) => `(${alternative} and ${within})`));
}

/**
 * Rewrites the terms as lists such that a match has a term from each list. A part that has no such form is undefined.
 */
function listsOf(required: RequiredTerms): readonly (readonly number[] | undefined)[] {
  if (required.kind === "terms") return required.all.map((term) => [term]);
  const lists = required.of.flatMap(listsOf);
  if (required.kind === "and") return lists;
  const isOne = lists.length === required.of.length && lists.every((list) => list !== undefined);
  return [isOne ? lists.flat() : undefined];
}

/** The maximum number of alternatives checked per row. Each costs at least as much as comparing an attribute. */
const MAX_CHECKS = 4;

/**
 * SQL: a check on a fetched row that holds if it has the required terms; undefined if the check would cost more than it
 * saves. It uses `@>`, because `&&`, which index lookups use, is ten times slower on a row.
 */
export function compileCheck(required: RequiredTerms, parameters: Parameters): string | undefined {
  const checks = checksOf(required);
  return (
    checks && anyOf([...checks, [INCOMPLETE_TERM]].map((all) => `terms @> ${parameters.bind(all, "int4[]")}`))
  );
}

/** The alternatives that {@link compileCheck} tests; undefined if it produces no check. */
export function checksOf(required: RequiredTerms): readonly (readonly number[])[] | undefined {
  if (required.kind === "and") return checksOf(required.of[0]!);
  const alternatives = required.kind === "or" ? required.of : [required];
  const terms = alternatives.flatMap((alternative) =>
    alternative.kind === "terms" ? [alternative.all] : [],
  );
  return terms.length < alternatives.length || terms.length > MAX_CHECKS ? undefined : terms;
}

function compileEach(required: RequiredTerms, parameters: Parameters): string {
  if (required.kind === "terms") return `terms @> ${parameters.bind(required.all, "int4[]")}`;
  if (required.kind === "or") return anyOf(compileAlternatives(required.of, [], parameters));
  return `(${required.of.map((each) => compileEach(each, parameters)).join(" and ")})`;
}

/** The conditions for any of `required` or any of `terms`. All single terms share one index lookup. */
function compileAlternatives(
  required: readonly RequiredTerms[],
  terms: readonly number[],
  parameters: Parameters,
): readonly string[] {
  const isSingle = (each: RequiredTerms): boolean => each.kind === "terms" && each.all.length === 1;
  const single = required.filter(isSingle).flatMap((each) => (each.kind === "terms" ? each.all : []));
  const parts = required.filter((each) => !isSingle(each)).map((each) => compileEach(each, parameters));
  const any = [...single, ...terms];
  if (any.length > 0) parts.push(`terms && ${parameters.bind(any, "int4[]")}`);
  return parts;
}

function anyOf(conditions: readonly string[]): string {
  return `(${conditions.join(" or ")})`;
}

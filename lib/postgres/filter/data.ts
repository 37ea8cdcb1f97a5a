import { microsOf } from "#core/filter/time-bounds.ts";
import {
  type Comparison,
  conditionsOf,
  type DataField,
  type Filter,
  type Glob,
  type NumericComparison,
  type Operator,
  type Presence,
  type Segment,
  type TimeValue,
} from "#core/filter/tree.ts";
import { ANY_ELEMENT, MAX_TERMS_BYTES, OUTLINE_START, outlineTerms } from "#core/search/terms.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

import { HAS_ESCAPE, HAS_UNICODE_ESCAPE, IS_JSON, PAYLOAD, payloadLike } from "./payload.ts";
import { compareTimestamp } from "./timestamp.ts";
import { compareText, isStorable, likePattern, NO_ROWS } from "./values.ts";

type DataComparison = Extract<Comparison, { readonly field: DataField }>;
type DataCondition = DataComparison | NumericComparison | ((Glob | Presence) & { readonly field: DataField });
type DataFilter =
  | DataCondition
  | { readonly kind: "and" | "or"; readonly of: readonly DataFilter[] }
  | { readonly kind: "not"; readonly of: DataFilter };

/** Whether all of a filter's conditions are on paths in the payload. */
export function isOnData(filter: Filter): boolean {
  if (filter.kind === "not") return isOnData(filter.of);
  return "of" in filter ? filter.of.every(isOnData) : "field" in filter && filter.field.kind === "data";
}

/** SQL for the payload's text, and for whether that contains a backslash, and `\u`. */
type Source = Readonly<Record<"text" | "hasEscape" | "hasUnicodeEscape", string>>;

const ROW: Source = { text: PAYLOAD, hasEscape: HAS_ESCAPE, hasUnicodeEscape: HAS_UNICODE_ESCAPE };
const SUBQUERY: Source = {
  text: "payload_text",
  hasEscape: "strpos(payload_text, '\\') > 0",
  hasUnicodeEscape: "strpos(payload_text, '\\u') > 0",
};

/** A payload of this size is cheaper to fetch from its row for each guard than to pass through a subquery. */
const IS_SMALL = "data_size <= 4096";

/** Compiles a filter that {@link isOnData}. It parses a payload at most once, however many conditions it has. */
export function compileData(onData: Filter, parameters: Parameters, now: number): string {
  const filter = onData as DataFilter;
  const guard = (source: Source): string => guardsOf(filter, source, parameters).join(" or ");
  const isRead = `${IS_JSON} and ${mayHavePath(conditionsOf(filter) as DataCondition[], parameters)}`;
  const otherwise = `else ${matchesWithoutPayload(filter)} end`;
  // CASE forces the evaluation order. AND would continue after a null and fail on a payload that is not JSON.
  const guarded = (passes: string, matches: string): string =>
    `case when ${isRead} then case when ${passes} then ${matches} ${otherwise} ${otherwise}`;
  if (!("of" in filter))
    return guarded(guard(ROW), compileTest(filter, `${PAYLOAD}::jsonb`, parameters, now));
  // `offset 0` keeps PostgreSQL from repeating an expression wherever its column is used.
  const text = `select ${PAYLOAD} as payload_text offset 0`;
  const json = `select case when ${IS_SMALL} or ${guard(SUBQUERY)} then payload_text::jsonb end as payload_json from (${text}) as read offset 0`;
  const matches = `(select ${compileTest(filter, "payload_json", parameters, now)} from (${json}) as parsed)`;
  return guarded(`not ${IS_SMALL} or ${guard(ROW)}`, matches);
}

function matchesWithoutPayload(filter: DataFilter): boolean {
  if (filter.kind === "not") return !matchesWithoutPayload(filter.of);
  return "of" in filter && filter.of[filter.kind === "and" ? "every" : "some"](matchesWithoutPayload);
}

/** SQL: false if the row has the outline of a large payload, and that rules out the path of every condition. */
function mayHavePath(conditions: readonly DataCondition[], { bind }: Parameters): string {
  const terms = conditions.flatMap(({ field }) =>
    outlineTerms(field.path.map((segment) => (typeof segment === "number" ? ANY_ELEMENT : segment))),
  );
  const lacksOutline = `data_size <= ${MAX_TERMS_BYTES} or terms[:${OUTLINE_START.length}] <> '{${OUTLINE_START.join(",")}}'`;
  return `(${lacksOutline} or terms && ${bind([...new Set(terms)], "int4[]")})`;
}

// Paths use strict mode: a name applies only to objects, an index only to arrays, and a missing step is an error.
// Inside a jsonpath filter, that error is "unknown" and selects nothing. Outside one, it would abort the whole path,
// even if another element matches. So each step after `[*]` gets its own filter.

/** SQL: whether a jsonb value matches. If that value is null, no condition holds. */
function compileTest(filter: DataFilter, json: string, parameters: Parameters, now: number): string {
  if (filter.kind === "not") return `(${compileTest(filter.of, json, parameters, now)}) is not true`;
  if ("of" in filter)
    return `(${filter.of.map((each) => compileTest(each, json, parameters, now)).join(` ${filter.kind} `)})`;
  const steps = stepsOf(filter.field.path);
  if (steps === undefined) return NO_ROWS;
  const at = { json, steps };
  switch (filter.kind) {
    case "present":
      return exists(at, undefined, "null", parameters);
    case "compare": {
      const { op, value } = filter;
      if (value.kind === "time" || value.kind === "now")
        return anyText(
          at,
          (text) => compareTimestamp(text, op, microsOf(value, now), parameters),
          parameters,
        );
      if (value.kind !== "string" || isStorable(value.text))
        return exists(at, `${op === "=" ? "==" : op} $value`, jsonOf(value), parameters);
      return op === "="
        ? NO_ROWS
        : anyText(at, (text) => compareText(text, op, value.text, parameters), parameters);
    }
    case "numeric": {
      const found = valuesAt(at, '@.type() == "number" || @.type() == "string"', parameters);
      // A JSON number can be longer than the text that number_of accepts.
      const number = `case jsonb_typeof(found) when 'number' then found::numeric else events.number_of(found #>> '{}') end`;
      return `exists (select from ${found} as found where ${number} ${filter.op} ${parameters.bind(filter.value.decimal, "numeric")})`;
    }
    case "glob": {
      const pattern = likePattern(filter);
      if (pattern === undefined) return NO_ROWS;
      return anyText(at, (text) => `${text} like ${parameters.bind(pattern, "text")}`, parameters);
    }
  }
}

// Parsing a 400-byte payload as jsonb costs 4 µs. The guards below search its text first, for 0.6 µs. They pass any
// payload with an escape that could spell the text differently.

/** SQL: alternatives of which one holds if the filter's result could differ from that for an event without a payload. */
function guardsOf(filter: DataFilter, source: Source, parameters: Parameters): readonly string[] {
  const guards = (each: DataFilter): readonly string[] => guardsOf(each, source, parameters);
  if (filter.kind === "not") return guards(filter.of);
  if ("of" in filter) {
    const required = filter.kind === "and" ? filter.of.filter((each) => !("of" in each)) : [];
    return required.length > 0 ? allOf(required.map(guards)) : [...new Set(filter.of.flatMap(guards))];
  }
  const { path } = filter.field;
  if (filter.kind === "glob")
    return allOf([mayMatch(filter, source, parameters), mayHaveName(path, source, parameters)]);
  if (filter.kind !== "compare") return mayHaveName(path, source, parameters);
  const { op, value } = filter;
  if (value.kind === "string" && op === "=") return mayHaveString(value.text, source, parameters);
  // For equality, nearly all events with the term match. For a range, the term gives only the magnitude, and perhaps
  // none do.
  if (value.kind === "number" && op !== "=")
    return mayHaveNumber(path, op, value.decimal, source, parameters);
  return mayHaveName(path, source, parameters);
}

function allOf(guards: readonly (readonly string[])[]): readonly string[] {
  return [guards.map((alternatives) => `(${alternatives.join(" or ")})`).join(" and ")];
}

/** The characters that JSON can spell with a short escape, such as `\/`. Any other escape starts with `\u`. */
const SHORT_ESCAPED = /["\\/\p{Cc}]+/u;

function mayHaveString(text: string, source: Source, { bind }: Parameters): readonly string[] {
  const token = JSON.stringify(text);
  if (token.length > text.length + 2) return [source.hasEscape];
  const mayBeEscaped = SHORT_ESCAPED.test(text) ? source.hasEscape : source.hasUnicodeEscape;
  return [`strpos(${source.text}, ${bind(token, "text")}) > 0`, mayBeEscaped];
}

/** Searches for the glob's text. */
function mayMatch({ runs }: Glob, source: Source, { bind }: Parameters): readonly string[] {
  if (!runs.every(isStorable)) return [NO_ROWS];
  const pieces = runs.flatMap((run) => run.split(SHORT_ESCAPED));
  const pattern = likePattern({ runs: ["", ...pieces, ""] })!;
  return [payloadLike(bind(Buffer.from(pattern), "bytea")), source.hasUnicodeEscape];
}

/** Searches for the last name in the path. */
function mayHaveName(path: readonly Segment[], source: Source, parameters: Parameters): readonly string[] {
  const name = path.findLast((segment) => typeof segment === "string");
  return name === undefined ? ["true"] : mayHaveString(name, source, parameters);
}

/**
 * Matches names that could also be the text between a string and the next name. Splitting there would consume the real
 * name's opening quote.
 */
const BETWEEN_STRINGS = /[\s,{]$/;

/**
 * Compares the number after every occurrence of the path's last name, in under half the time of parsing the payload.
 */
function mayHaveNumber(
  path: readonly Segment[],
  op: Operator,
  decimal: string,
  source: Source,
  parameters: Parameters,
): readonly string[] {
  const { bind } = parameters;
  const name = path.at(-1);
  if (typeof name !== "string" || BETWEEN_STRINGS.test(name)) return mayHaveName(path, source, parameters);
  const afterName = `unnest((string_to_array(${source.text}, ${bind(JSON.stringify(name), "text")}))[2:])`;
  const values = `select split_part(split_part(split_part(${afterName}, ',', 1), '}', 1), ':', 2) as value offset 0`;
  const compares = `case when pg_input_is_valid(value, 'numeric') then value::numeric ${op} ${bind(decimal, "numeric")} end`;
  return [source.hasEscape, `exists (select from (${values}) as member where ${compares})`];
}

/** Splits a path into jsonpath pieces after each `[*]`; undefined if no payload can have the path. */
function stepsOf(path: readonly Segment[]): readonly string[] | undefined {
  const steps = [""];
  for (const segment of path) {
    if (typeof segment === "string" && !isStorable(segment)) return undefined;
    if (typeof segment === "number" && segment > MAX_INDEX) return undefined;
    steps.push(`${steps.pop()!}${stepOf(segment)}`);
    if (segment === ANY_ELEMENT) steps.push("");
  }
  return steps;
}

/** jsonpath indexes are 32-bit. No payload has this many elements. */
const MAX_INDEX = 2_147_483_647;

function stepOf(segment: Segment): string {
  if (segment === ANY_ELEMENT) return "[*]";
  return typeof segment === "number" ? `[${segment}]` : `.${JSON.stringify(segment)}`;
}

/** SQL for a jsonb value, and the {@link stepsOf} a path in it. */
interface JsonPath {
  readonly json: string;
  readonly steps: readonly string[];
}

/** SQL: whether a value at the path satisfies the comparison or, without a comparison, exists. */
function exists(
  { json, steps }: JsonPath,
  comparison: string | undefined,
  value: string,
  { bind }: Parameters,
): string {
  const last = steps.at(-1)!;
  const innermost = comparison === undefined ? `exists(@${last})` : `@${last} ${comparison}`;
  const whole = steps.slice(0, -1).reduceRight((inner, step) => `exists(@${step} ? (${inner}))`, innermost);
  const path = bind(`strict $ ? (${whole})`, "jsonpath");
  return `jsonb_path_exists(${json}, ${path}, ${bind(`{"value":${value}}`, "jsonb")}, true)`;
}

/** SQL: whether a string at the path satisfies the condition. */
function anyText(at: JsonPath, condition: (text: string) => string, parameters: Parameters): string {
  const found = valuesAt(at, '@.type() == "string"', parameters);
  return `exists (select from ${found} as found where ${condition(`(found #>> '{}') collate "C"`)})`;
}

/** SQL: the set of jsonb values at the path that satisfy a jsonpath predicate. */
function valuesAt({ json, steps }: JsonPath, predicate: string, { bind }: Parameters): string {
  const path = steps.map((step) => (step === "" ? "" : ` ? (exists(@${step}))${step}`)).join("");
  return `jsonb_path_query(${json}, ${bind(`strict $${path} ? (${predicate})`, "jsonpath")}, '{}', true)`;
}

function jsonOf(value: Exclude<DataComparison["value"], TimeValue>): string {
  if (value.kind === "number") return value.decimal;
  return JSON.stringify(value.kind === "string" ? value.text : value.value);
}

import {
  type Comparison,
  type DataField,
  type Glob,
  type NumericComparison,
  type Operator,
  type Segment,
} from "#core/filter/tree.ts";
import { ANY_ELEMENT } from "#core/search/terms.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

import { HAS_ESCAPE, HAS_UNICODE_ESCAPE, IS_JSON, PAYLOAD, payloadLike } from "./payload.ts";
import { compareText, isStorable, likePattern, NO_ROWS } from "./values.ts";

type DataComparison = Extract<Comparison, { readonly field: DataField }>;

// Paths use strict mode: a name applies only to objects, an index only to arrays, and a missing step is an error.
// Inside a jsonpath filter, that error is "unknown" and selects nothing. Outside one, it would abort the whole path,
// even if another element matches. So each step after `[*]` gets its own filter.

/** `data.PATH op value`. */
export function compareData({ field, op, value }: DataComparison, parameters: Parameters): string {
  const { path } = field;
  const steps = stepsOf(path);
  if (steps === undefined) return NO_ROWS;
  if (value.kind === "string" && op === "=") {
    if (!isStorable(value.text)) return NO_ROWS;
    const found = exists(steps, "== $value", jsonOf(value), parameters);
    return guarded(mayHaveString(value.text, parameters), found);
  }
  if (value.kind === "string" && !isStorable(value.text)) {
    const found = anyText(steps, (text) => compareText(text, op, value.text, parameters), parameters);
    return guarded(mayHaveName(path, parameters), found);
  }
  const found = exists(steps, `${op === "=" ? "==" : op} $value`, jsonOf(value), parameters);
  // For equality, nearly all events with the term match. For a range, the term gives only the magnitude, and perhaps
  // none do.
  if (value.kind === "number" && op !== "=")
    return guarded(mayHaveNumber(path, op, value.decimal, parameters), found);
  return guarded(mayHaveName(path, parameters), found);
}

/** `number(data.PATH) op value`. */
export function compareAsNumber({ field, op, value }: NumericComparison, parameters: Parameters): string {
  const steps = stepsOf(field.path);
  if (steps === undefined) return NO_ROWS;
  const found = valuesAt(steps, '@.type() == "number" || @.type() == "string"', parameters);
  // A JSON number can be longer than the text that number_of accepts.
  const number = `case jsonb_typeof(found) when 'number' then found::numeric else events.number_of(found #>> '{}') end`;
  return guarded(
    mayHaveName(field.path, parameters),
    `exists (select from ${found} as found where ${number} ${op} ${parameters.bind(value.decimal, "numeric")})`,
  );
}

/** `data.PATH:*`. */
export function hasData({ path }: DataField, parameters: Parameters): string {
  const steps = stepsOf(path);
  if (steps === undefined) return NO_ROWS;
  return guarded(mayHaveName(path, parameters), exists(steps, undefined, "null", parameters));
}

/** `data.PATH = "a*b"`. */
export function matchData({ path }: DataField, glob: Glob, parameters: Parameters): string {
  const steps = stepsOf(path);
  const pattern = likePattern(glob);
  if (steps === undefined || pattern === undefined) return NO_ROWS;
  const like = anyText(steps, (text) => `${text} like ${parameters.bind(pattern, "text")}`, parameters);
  const guards = [mayMatch(glob, parameters), mayHaveName(path, parameters)];
  return guarded(guards.filter((each) => each !== undefined).join(" and "), like);
}

// Parsing a 400-byte payload as jsonb costs 4 µs. The guards below search its text first, for 0.6 µs. They pass any
// payload with an escape that could spell the text differently.

/** Uses CASE to force the evaluation order. AND would continue after a null and fail on a payload that is not JSON. */
function guarded(guard: string | undefined, condition: string): string {
  const inner = guard === undefined ? condition : `case when ${guard} then ${condition} else false end`;
  return `case when ${IS_JSON} then ${inner} else false end`;
}

function mayHaveString(text: string, { bind }: Parameters): string {
  const token = JSON.stringify(text);
  if (token.length > text.length + 2) return HAS_ESCAPE;
  return `(strpos(${PAYLOAD}, ${bind(token, "text")}) > 0 or ${HAS_ESCAPE})`;
}

/** The characters that JSON can spell with a short escape, such as `\/`. Any other escape starts with `\u`. */
const SHORT_ESCAPED = /["\\/\p{Cc}]+/u;

/** Searches for the glob's text. */
function mayMatch({ runs }: Glob, { bind }: Parameters): string {
  const pieces = runs.flatMap((run) => run.split(SHORT_ESCAPED));
  const pattern = likePattern({ runs: ["", ...pieces, ""] })!;
  return `(${payloadLike(bind(Buffer.from(pattern), "bytea"))} or ${HAS_UNICODE_ESCAPE})`;
}

/** Searches for the last name in the path. */
function mayHaveName(path: readonly Segment[], parameters: Parameters): string | undefined {
  const name = path.findLast((segment) => typeof segment === "string");
  return name === undefined ? undefined : mayHaveString(name, parameters);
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
  parameters: Parameters,
): string | undefined {
  const { bind } = parameters;
  const name = path.at(-1);
  if (typeof name !== "string" || BETWEEN_STRINGS.test(name)) return mayHaveName(path, parameters);
  const afterName = `unnest((string_to_array(${PAYLOAD}, ${bind(JSON.stringify(name), "text")}))[2:])`;
  const values = `select split_part(split_part(split_part(${afterName}, ',', 1), '}', 1), ':', 2) as value offset 0`;
  const compares = `case when pg_input_is_valid(value, 'numeric') then value::numeric ${op} ${bind(decimal, "numeric")} end`;
  return `case when ${HAS_ESCAPE} then true else exists (select from (${values}) as member where ${compares}) end`;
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

/** SQL: whether a value at the path satisfies the comparison or, without a comparison, exists. */
function exists(
  steps: readonly string[],
  comparison: string | undefined,
  value: string,
  { bind }: Parameters,
): string {
  const last = steps.at(-1)!;
  const innermost = comparison === undefined ? `exists(@${last})` : `@${last} ${comparison}`;
  const whole = steps.slice(0, -1).reduceRight((inner, step) => `exists(@${step} ? (${inner}))`, innermost);
  const path = bind(`strict $ ? (${whole})`, "jsonpath");
  return `jsonb_path_exists(${PAYLOAD}::jsonb, ${path}, ${bind(`{"value":${value}}`, "jsonb")}, true)`;
}

/** SQL: whether a string at the path satisfies the condition. */
function anyText(
  steps: readonly string[],
  condition: (text: string) => string,
  parameters: Parameters,
): string {
  const found = valuesAt(steps, '@.type() == "string"', parameters);
  return `exists (select from ${found} as found where ${condition(`(found #>> '{}') collate "C"`)})`;
}

/** SQL: the set of jsonb values at the path that satisfy a jsonpath predicate. */
function valuesAt(steps: readonly string[], predicate: string, { bind }: Parameters): string {
  const path = steps.map((step) => (step === "" ? "" : ` ? (exists(@${step}))${step}`)).join("");
  return `jsonb_path_query(${PAYLOAD}::jsonb, ${bind(`strict $${path} ? (${predicate})`, "jsonpath")}, '{}', true)`;
}

function jsonOf(value: DataComparison["value"]): string {
  if (value.kind === "number") return value.decimal;
  return JSON.stringify(value.kind === "string" ? value.text : value.value);
}

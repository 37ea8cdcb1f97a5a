import { clampMillis } from "#core/encoding/timestamp.ts";
import { decimalOf } from "#core/filter/decimal.ts";
import { fullTextOf } from "#core/filter/full-text.ts";
import { asList, groupLists } from "#core/filter/lists.ts";
import { filterOfVisible } from "#core/filter/restrict.ts";
import { microsOf } from "#core/filter/time-bounds.ts";
import {
  type Comparison,
  type Condition,
  type Field,
  type Filter,
  type Operator,
  type SeverityValue,
} from "#core/filter/tree.ts";
import { wordsOf } from "#core/search/words.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { type Visibility } from "#core/tenants/visibility.ts";
import { DAY_MS } from "#core/time-units.ts";

import {
  ALL,
  and,
  anyOf,
  compareLong,
  MAX_PATTERN,
  NONE,
  not,
  or,
  orMerged,
  patternOf,
  type Query,
} from "./query.ts";
import { integerWord, leafOf, NOT_INDEXED, pathOf, sortable } from "./terms.ts";

/** What the index can tell about a filter. Core's evaluator must decide the events that are possible but not certain. */
export interface Matches {
  /** Selects only matches. */
  readonly certain: Query;
  /** Selects every match. */
  readonly possible: Query;
  /** Selects at least the events that are possible but not certain. It is cheap, and {@link NONE} if there are none. */
  readonly doubtful: Query;
}

/**
 * Compiles a filter to queries that OpenSearch accepts, however complex its values are.
 *
 * @param now the value of `now` in the filter, in milliseconds since 1970.
 */
export function compileFilter(filter: Filter | undefined, now: number): Matches {
  if (filter === undefined) return exactly(ALL);
  switch (filter.kind) {
    case "and":
      return combine(filter.of, now, and, or);
    case "or":
      return asList(filter) === undefined
        ? combine(groupLists(filter.of), now, or, or)
        : combine(filter.of, now, orMerged, orMerged);
    case "not": {
      const { certain, possible, doubtful } = compileFilter(filter.of, now);
      return { certain: not(possible), possible: not(certain), doubtful };
    }
    case "erased":
      return atMost(withoutContent());
    case "visible":
      return exactly(and({ term: { tenant: filter.to.tenant } }, anyOf("type", [...filter.to.publicTypes])));
    case "text":
      return compileText(filter.text);
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return compileCondition(filter, now);
  }
}

type Join = (...queries: readonly Query[]) => Query;

function combine(filters: readonly Filter[], now: number, join: Join, joinDoubtful: Join): Matches {
  const parts = filters.map((each) => compileFilter(each, now));
  return {
    certain: join(...parts.map((part) => part.certain)),
    possible: join(...parts.map((part) => part.possible)),
    doubtful: joinDoubtful(...parts.map((part) => part.doubtful)),
  };
}

/** Selects the events that a reader may see. For a limited one, it leaves out any that the index cannot decide. */
export function visibleTo(visibility: Visibility): Query {
  return compileFilter(filterOfVisible(visibility), 0).certain;
}

const exactly = (query: Query): Matches => ({ certain: query, possible: query, doubtful: NONE });
const atMost = (possible: Query): Matches => ({ certain: NONE, possible, doubtful: possible });
/** Adds events about which the index can tell nothing. */
const orPerhaps = ({ certain, possible, doubtful }: Matches, unknown: Query): Matches => ({
  certain,
  possible: or(possible, unknown),
  doubtful: or(doubtful, unknown),
});
const hasLeaf = (leaves: string): Query => ({ term: { leaves } });
const hasPrefix = (leaves: string): Query => ({ prefix: { leaves } });
const hasWord = (words: string): Query => ({ term: { words } });

/** The index does not say which events are erased. This selects those with no payload, subject or extension except the tenant. */
function withoutContent(): Query {
  const tenant = pathOf("ext", [TENANT_EXTENSION]);
  // ">" is the character after "=", and "/" is the one after ".".
  const hasOtherExtension = or(
    { range: { leaves: { gte: "ext.", lt: `${tenant}=` } } },
    { range: { leaves: { gte: `${tenant}>`, lt: "ext/" } } },
  );
  return and({ term: { data_size: 0 } }, not({ exists: { field: "subject" } }), not(hasOtherExtension));
}

function compileText(text: string): Matches {
  const { folded, isPlainWord, integer } = fullTextOf(text);
  const words = [...new Set(wordsOf(text))].filter(({ length }) => length > 1);
  // Any of the words rule out events. More would only come closer to OpenSearch's limit on clauses.
  const hasWords = and(...words.slice(0, MAX_WORDS).map(hasWord));
  // An event that has an ASCII word also contains it as text.
  const isOneWord = isPlainWord || (words[0] === folded && /^[a-z0-9-]+$/.test(folded));
  const { certain, possible, doubtful } = isOneWord ? exactly(hasWords) : atMost(hasWords);
  const hasInteger = integer === undefined ? NONE : hasWord(integerWord(integer.decimal));
  const matches = { certain: or(certain, hasInteger), possible: or(possible, hasInteger), doubtful };
  return orPerhaps(matches, hasWord(NOT_INDEXED));
}

const MAX_WORDS = 5;

type FieldCondition = Exclude<Condition, { readonly kind: "text" }>;

function compileCondition(condition: FieldCondition, now: number): Matches {
  const { field } = condition;
  switch (field.kind) {
    case "time":
    case "severity":
    case "position":
      return exactly(condition.kind === "compare" ? compareNumber(condition, now) : hasNumber(field));
    case "string":
      return compileLeaves(condition, field.name, now);
    case "tags":
      return compileLeaves(condition, "tags", now);
    case "extension":
      return compileLeaves(condition, pathOf("ext", [field.name]), now);
    case "data": {
      const matches = compileLeaves(condition, pathOf("data", field.path), now);
      const hasIndex = field.path.some((segment) => typeof segment === "number");
      return orPerhaps(hasIndex ? atMost(matches.possible) : matches, hasLeaf(NOT_INDEXED));
    }
  }
}

function hasNumber(field: Field): Query {
  if (field.kind === "severity") return { exists: { field: "severity" } };
  return field.kind === "time" && field.name === "time" ? hasLeaf(leafOf("time", "container")) : ALL;
}

function compareNumber({ field, op, value }: Comparison, now: number): Query {
  if (value.kind === "severity") return compareSeverity(op, value);
  if (value.kind === "number" && field.kind === "position") {
    const [whole = "", fraction = ""] = value.decimal.split(".");
    return compareFraction(field.name, op, BigInt(whole + fraction), 10n ** BigInt(fraction.length));
  }
  if (field.kind !== "time" || (value.kind !== "time" && value.kind !== "now")) return NONE;
  return compareFraction(field.name, op, microsOf(value, now), field.name === "time" ? 1n : 1_000n);
}

function compareSeverity(op: Operator, { low, high }: SeverityValue): Query {
  if (op === "=") return { range: { severity: { gte: low, lte: high } } };
  return compareLong("severity", op, BigInt(op === "<" || op === ">=" ? low : high));
}

/** Compares an integer field with `numerator / denominator`. */
function compareFraction(field: string, op: Operator, numerator: bigint, denominator: bigint): Query {
  const [quotient, rest] = [numerator / denominator, numerator % denominator];
  if (rest === 0n) return compareLong(field, op, quotient);
  if (op === "=") return NONE;
  return compareLong(field, op.startsWith("<") ? "<=" : ">", rest < 0n ? quotient - 1n : quotient);
}

function compileLeaves(condition: FieldCondition, path: string, now: number): Matches {
  // A lone surrogate would reach the index as another character.
  if (!path.isWellFormed()) return exactly(NONE);
  if (condition.kind === "present") return exactly(hasPrefix(leafOf(path)));
  if (condition.kind === "glob") return compileGlob(condition.runs, path);
  if (condition.kind === "numeric") {
    // Strings are indexed as text, so the evaluator must read them.
    const numbers = compileLeaves({ ...condition, kind: "compare" }, path, now);
    return orPerhaps(numbers, hasPrefix(leafOf(path, "string")));
  }
  const { op, value } = condition;
  switch (value.kind) {
    case "string":
      if (!value.text.isWellFormed()) return atMost(hasPrefix(leafOf(path, "string")));
      return exactly(compareLeaves(leafOf(path, "string"), op, value.text));
    case "number":
      return exactly(compareLeaves(leafOf(path, "number"), op, sortable(decimalOf(value.decimal)!)));
    case "constant":
      return exactly(hasLeaf(leafOf(path, "constant", `${value.value}`)));
    case "time":
    case "now":
      return atMost(mayBeTimestamp(leafOf(path, "string"), op, microsOf(value, now)));
    case "severity":
      return exactly(NONE);
  }
}

/** Timestamps are indexed as text. That begins with the local date, which is less than a day from the instant. */
function mayBeTimestamp(start: string, op: Operator, micros: bigint): Query {
  const dateAfter = (ms: number): string =>
    new Date(clampMillis(Number(micros / 1_000n) + ms)).toISOString().slice(0, 10);
  const first = op.startsWith("<") ? "0001" : dateAfter(-DAY_MS);
  const last = op.startsWith(">") ? "9999" : dateAfter(DAY_MS);
  // "~" sorts after every character of a timestamp.
  return { range: { leaves: { gte: start + first, lt: `${start}${last}~` } } };
}

/** @param start ends in the letter of a type. The next letter ends its range. */
function compareLeaves(start: string, op: Operator, value: string): Query {
  if (op === "=") return hasLeaf(start + value);
  const end = start.slice(0, -1) + String.fromCharCode(start.charCodeAt(start.length - 1) + 1);
  const bounds = {
    "<": { gte: start, lt: start + value },
    "<=": { gte: start, lte: start + value },
    ">": { gt: start + value, lt: end },
    ">=": { gte: start + value, lt: end },
  };
  return { range: { leaves: bounds[op] } };
}

function compileGlob(runs: readonly string[], path: string): Matches {
  const [first = "", ...rest] = runs;
  if (runs.some((run) => run.includes("\0") || !run.isWellFormed()))
    return atMost(hasPrefix(leafOf(path, "string")));
  const start = leafOf(path, "string", first);
  if (rest.join("") === "") return exactly(hasPrefix(start));
  if (rest.length > MAX_PATTERN.runs || rest.join("").length > MAX_PATTERN.length)
    return atMost(hasPrefix(start));
  return orPerhaps(
    exactly({ wildcard: { leaves: patternOf([start, ...rest]) } }),
    hasLeaf(leafOf(path, "cut")),
  );
}

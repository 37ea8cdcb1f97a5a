import { SEVERITY_NAMES } from "../search/severity.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { floorMicros, timestampFrom } from "../encoding/timestamp.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { MAX_FILTER_BYTES } from "./limits.ts";
import { asList, groupLists } from "./lists.ts";
import { quoted } from "./quote.ts";
import { TIME_UNITS } from "../time-units.ts";
import {
  isTimestampComparison,
  type Comparison,
  type Condition,
  type Field,
  type Filter,
  type Segment,
} from "./tree.ts";

/**
 * Returns a filter's canonical text, or "" for no filter. Equal trees print the same, and `parseFilter` turns the text
 * back into the tree. It has lists with IN only if it would be too long without them.
 */
export function printFilter(filter: Filter | undefined): string {
  if (filter === undefined) return "";
  const text = printWithoutLists(filter);
  return utf8Length(text) <= MAX_FILTER_BYTES ? text : printed(filter, true);
}

/** Like {@link printFilter}, but never with IN, however long that makes the text. */
export function printWithoutLists(filter: Filter): string {
  return printed(filter, false);
}

function printed(filter: Filter, usesLists: boolean): string {
  const inside = (each: Filter): string => printedInside(each, usesLists);
  switch (filter.kind) {
    case "and":
      return filter.of.map(inside).join(" AND ");
    case "or":
      return (usesLists ? groupLists(filter.of) : filter.of).map(inside).join(" OR ");
    case "not": {
      const { of } = filter;
      const isEquality =
        of.kind === "glob" || ((of.kind === "compare" || of.kind === "numeric") && of.op === "=");
      if (isEquality && of.field.kind !== "tags") return `${printedSubject(of)} != ${printedValue(of)}`;
      return `NOT ${inside(of)}`;
    }
    case "visible":
    case "erased":
      throw new Error("A restricted filter has no text.");
    default:
      return printedCondition(filter);
  }
}

/** AND and OR cannot be mixed without parentheses. */
function printedInside(filter: Filter, usesLists: boolean): string {
  const list = usesLists ? asList(filter) : undefined;
  if (list !== undefined) return `${printedSubject(list.of[0])} IN (${list.of.map(printedValue).join(",")})`;
  const text = printed(filter, usesLists);
  return filter.kind === "and" || filter.kind === "or" ? `(${text})` : text;
}

function printedCondition(condition: Condition): string {
  switch (condition.kind) {
    case "text":
      return quoted([condition.text]);
    case "present":
      return `${printedField(condition.field)}:*`;
    case "numeric":
    case "glob":
    case "compare": {
      const value = printedValue(condition);
      if (condition.field.kind === "tags") return `tags:${value}`;
      return `${printedSubject(condition)} ${condition.kind === "glob" ? "=" : condition.op} ${value}`;
    }
  }
}

/** The field of a condition, inside its function if it has one. */
function printedSubject(condition: Exclude<Condition, { kind: "text" }>): string {
  const field = printedField(condition.field);
  if (condition.kind === "numeric") return `number(${field})`;
  return isTimestampComparison(condition) ? `timestamp(${field})` : field;
}

/** Prints a field in filter syntax, such as `data.lines[*].sku`. */
export function printedField(field: Field): string {
  switch (field.kind) {
    case "extension":
      return `ext.${field.name}`;
    case "data":
      return `data${field.path.map(printedSegment).join("")}`;
    case "severity":
    case "tags":
      return field.kind;
    case "string":
    case "time":
    case "position":
      return field.name;
  }
}

/** Prints one step of a path, such as `.sku`, `."http.status"` or `[0]`. */
export function printedSegment(segment: Segment): string {
  if (segment === ANY_ELEMENT) return "[*]";
  if (typeof segment === "number") return `[${segment}]`;
  return `.${/^[A-Za-z_][A-Za-z0-9_-]*$/.test(segment) ? segment : quoted([segment])}`;
}

function printedValue(condition: Exclude<Condition, { kind: "text" | "present" }>): string {
  return condition.kind === "glob" ? quoted(condition.runs) : printedOperand(condition.value);
}

function printedOperand(value: Comparison["value"]): string {
  switch (value.kind) {
    case "string":
      return quoted([value.text]);
    case "number":
      return value.decimal;
    case "constant":
      return String(value.value);
    case "severity":
      return value.low === value.high ? String(value.low) : (SEVERITY_NAMES[(value.low - 1) / 4] ?? "");
    case "time": {
      const seconds = Number(floorMicros(value.micros, MILLION) / MILLION);
      const micros = Number(value.micros - BigInt(seconds) * MILLION);
      return `"${timestampFrom(seconds, micros * 1_000).text}"`;
    }
    case "now":
      return printedRelativeTime(value.plusMs);
  }
}

const MILLION = 1_000_000n;

function printedRelativeTime(plusMs: number): string {
  if (plusMs === 0) return "now";
  const [unit, ms] = TIME_UNITS.find(([, each]) => plusMs % each === 0) ?? ["s", 1_000];
  return `now${plusMs < 0 ? "-" : "+"}${Math.abs(plusMs / ms)}${unit}`;
}

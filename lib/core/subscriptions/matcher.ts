import { isDecimal } from "../filter/decimal.ts";
import { createEvaluator, type Evaluator, textOf } from "../filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "../filter/examine.ts";
import { someAt } from "../filter/nodes.ts";
import { type Condition, conditionsOf, type Field, type Filter } from "../filter/tree.ts";

/** Returns the targets whose filters match an event, each once. */
export type Matcher<T> = (event: ExaminedEvent) => readonly T[];

/** A filter as {@link createMatcher} needs it. Preparing it costs much more than adding it to a matcher. */
export interface PreparedFilter {
  readonly filter: Filter | undefined;
  readonly matches: Evaluator;
  readonly keys: ReadonlyMap<Filter, Key>;
}

/** What a condition requires of a field's value: a text that it starts with, or the double that it rounds to. */
interface Key {
  readonly field: Field;
  readonly fieldName: string;
  readonly value: string | number;
  /** Identifies the field and the value. */
  readonly name: string;
}

interface Candidate<T> {
  readonly target: T;
  readonly matches: Evaluator;
}

interface FieldIndex<T> {
  readonly field: Field;
  readonly lengths: Set<number>;
  readonly byValue: Map<Key["value"], Candidate<T>[]>;
}

/** Parsing a payload costs at least as much as ruling out this many filters by an attribute. */
const PAYLOAD_COST = 16;
/** Many events share a type, so it is the last choice among conditions that equally many filters share. */
const TYPE_COST = 0.5;

/** Prepares a filter that has no relative times. */
export function prepareFilter(filter: Filter | undefined): PreparedFilter {
  const keys = new Map<Filter, Key>();
  for (const condition of filter === undefined ? [] : conditionsOf(filter, { skipNegated: true })) {
    const value = requiredValue(condition);
    if (value === undefined || condition.kind === "text") continue;
    const fieldName = JSON.stringify(condition.field);
    keys.set(condition, {
      field: condition.field,
      fieldName,
      value,
      name: fieldName + JSON.stringify(value),
    });
  }
  return { filter, matches: createEvaluator(filter), keys };
}

/**
 * Indexes each filter by a text, prefix or number that it requires, such as `type = "order.*"`, so an event is evaluated
 * only against those it can match. Of several such conditions, it takes the one that the fewest filters share.
 */
export function createMatcher<T>(filters: readonly (readonly [PreparedFilter, T])[]): Matcher<T> {
  const shares = new Map<string, number>();
  for (const [{ keys }] of filters)
    for (const { name } of keys.values()) shares.set(name, (shares.get(name) ?? 0) + 1);

  const unindexed: Candidate<T>[] = [];
  const indexes = new Map<string, FieldIndex<T>>();
  for (const [{ filter, matches, keys }, target] of filters) {
    const candidate = { target, matches };
    const required = filter && requiredKeys(filter, keys, shares);
    if (required === undefined) unindexed.push(candidate);
    for (const { field, fieldName, value } of required ?? []) {
      const { lengths, byValue } = indexes.getOrInsertComputed(fieldName, () => ({
        field,
        lengths: new Set(),
        byValue: new Map(),
      }));
      if (typeof value === "string") lengths.add(value.length);
      byValue.getOrInsert(value, []).push(candidate);
    }
  }

  return (event) => {
    const candidates = new Set(unindexed);
    for (const { field, lengths, byValue } of indexes.values()) {
      for (const value of valuesOf(event, field)) {
        // An extension, or a string under `number()`, can equal a number.
        for (const candidate of byValue.get(Number(value)) ?? []) candidates.add(candidate);
        if (typeof value === "number") continue;
        for (const length of lengths)
          for (const candidate of byValue.get(value.slice(0, length)) ?? []) candidates.add(candidate);
      }
    }
    return [...candidates].filter(({ matches }) => matches(event, 0)).map(({ target }) => target);
  };
}

function requiredValue(condition: Condition): Key["value"] | undefined {
  if (condition.kind === "glob") return condition.runs[0] || undefined;
  if (!("op" in condition) || condition.op !== "=" || condition.field.kind === "position") return undefined;
  const { value } = condition;
  if (value.kind === "number") return Number(value.decimal);
  return value.kind === "string" ? value.text : undefined;
}

/** The cheapest keys of which every matching event has at least one; undefined if the filter requires none. */
function requiredKeys(
  filter: Filter,
  keys: PreparedFilter["keys"],
  shares: ReadonlyMap<string, number>,
): readonly Key[] | undefined {
  if (filter.kind !== "and" && filter.kind !== "or")
    return keys.has(filter) ? [keys.get(filter)!] : undefined;
  const parts = filter.of
    .map((each) => requiredKeys(each, keys, shares))
    .filter((each) => each !== undefined);
  if (filter.kind === "or") return parts.length === filter.of.length ? parts.flat() : undefined;
  const costs = parts.map((part) => part.reduce((sum, key) => sum + shares.get(key.name)! + costOf(key), 0));
  return parts[costs.indexOf(Math.min(...costs))];
}

function costOf({ field }: Key): number {
  if (field.kind === "data") return PAYLOAD_COST;
  return field.kind === "string" && field.name === "type" ? TYPE_COST : 0;
}

function valuesOf(examined: ExaminedEvent, field: Field): readonly Key["value"][] {
  const values: Key["value"][] = [];
  const collect = (node: JsonNode | undefined): false => {
    if (typeof node === "string" || typeof node === "number") values.push(node);
    else if (typeof node === "object" && node !== null && isDecimal(node))
      values.push(Number(`${node.isNegative ? "-" : ""}0.${node.digits}e${node.exponent}`));
    return false;
  };
  switch (field.kind) {
    case "string":
    case "extension":
      collect(textOf(examined, field));
      return values;
    case "data":
      someAt(examined.json() ?? null, field.path, 0, collect);
      return values;
    case "tags":
      return examined.tags();
    case "time":
    case "severity":
    case "position":
      return [];
  }
}

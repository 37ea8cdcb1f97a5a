import { createEvaluator, type Evaluator, textOf } from "../filter/evaluate.ts";
import { type ExaminedEvent } from "../filter/examine.ts";
import { someAt } from "../filter/nodes.ts";
import { type Field, type Filter } from "../filter/tree.ts";

/** Returns the targets whose filters match an event, each once. */
export type Matcher<T> = (event: ExaminedEvent) => readonly T[];

interface Candidate<T> {
  readonly target: T;
  readonly matches: Evaluator;
}

/** A text that a field's value must start with. */
interface Prefix {
  readonly field: Field;
  readonly text: string;
}

interface FieldIndex<T> {
  readonly field: Field;
  readonly lengths: Set<number>;
  readonly byPrefix: Map<string, Candidate<T>[]>;
}

/**
 * Prepares many filters for matching. Filters that require a text value or prefix, such as `type = "order.*"`, are
 * indexed by it, so an event is evaluated only against those it can match. The filters must have no relative times.
 */
export function createMatcher<T>(filters: Iterable<readonly [Filter | undefined, T]>): Matcher<T> {
  const unindexed: Candidate<T>[] = [];
  const indexes = new Map<string, FieldIndex<T>>();
  for (const [filter, target] of filters) {
    const candidate = { target, matches: createEvaluator(filter) };
    const prefixes = filter && requiredPrefixes(filter);
    if (prefixes === undefined) unindexed.push(candidate);
    for (const { field, text } of prefixes ?? []) {
      const name = JSON.stringify(field);
      const index: FieldIndex<T> = indexes.get(name) ?? { field, lengths: new Set(), byPrefix: new Map() };
      indexes.set(name, index);
      index.lengths.add(text.length);
      index.byPrefix.set(text, [...(index.byPrefix.get(text) ?? []), candidate]);
    }
  }

  return (event) => {
    const candidates = new Set(unindexed);
    for (const { field, lengths, byPrefix } of indexes.values())
      for (const value of textsOf(event, field))
        for (const length of lengths)
          for (const candidate of byPrefix.get(value.slice(0, length)) ?? []) candidates.add(candidate);
    return [...candidates].filter(({ matches }) => matches(event, 0)).map(({ target }) => target);
  };
}

/** Prefixes of which every matching event has at least one; undefined if the filter requires none. */
function requiredPrefixes(filter: Filter): readonly Prefix[] | undefined {
  switch (filter.kind) {
    case "compare":
      return filter.op === "=" && filter.value.kind === "string"
        ? [{ field: filter.field, text: filter.value.text }]
        : undefined;
    case "glob":
      return filter.runs[0] ? [{ field: filter.field, text: filter.runs[0] }] : undefined;
    case "or": {
      const each = filter.of.map(requiredPrefixes);
      return each.every((prefixes) => prefixes !== undefined) ? each.flat() : undefined;
    }
    case "and":
      return filter.of
        .map(requiredPrefixes)
        .filter((prefixes) => prefixes !== undefined)
        .toSorted((a, b) => Number(isByType(a)) - Number(isByType(b)))[0];
    case "not":
    case "visible":
    case "erased":
    case "numeric":
    case "present":
    case "text":
      return undefined;
  }
}

/** Many subscriptions share an event type and differ by tenant or subject, so the type is the last choice. */
function isByType(prefixes: readonly Prefix[]): boolean {
  return prefixes.some(({ field }) => field.kind === "string" && field.name === "type");
}

function textsOf(examined: ExaminedEvent, field: Field): readonly string[] {
  const texts: string[] = [];
  const collect = (value: unknown): false => {
    if (typeof value === "string") texts.push(value);
    return false;
  };
  switch (field.kind) {
    case "string":
    case "extension":
      collect(textOf(examined, field));
      return texts;
    case "data":
      someAt(examined.json() ?? null, field.path, 0, collect);
      return texts;
    case "tags":
      return examined.tags();
    case "time":
    case "severity":
    case "position":
      return [];
  }
}

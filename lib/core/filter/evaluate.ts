import { parseTimestamp, toMicros } from "../encoding/timestamp.ts";
import { INCOMPLETE_TERM } from "../search/terms.ts";
import { isVisible } from "../tenants/visibility.ts";
import { cheapestFirst } from "./cost.ts";
import { decimalOf } from "./decimal.ts";
import { type ExaminedEvent, type JsonNode } from "./examine.ts";
import { fullTextOf } from "./full-text.ts";
import { asList, groupLists, type List } from "./lists.ts";
import { SATISFIES, listTest, nodeTest, numberOf, someAt } from "./nodes.ts";
import { createFinder, createGlob } from "./strings.ts";
import { microsOf } from "./time-bounds.ts";
import {
  isTimestampComparison,
  type Comparison,
  type Condition,
  type DataField,
  type ExtensionField,
  type Field,
  type Filter,
  type Glob,
  type Operator,
  type StringField,
  type TimeField,
  type TimestampComparison,
} from "./tree.ts";

/** Tests whether an event matches. Relative times are resolved against `now`, in milliseconds since 1970. */
export type Evaluator = (event: ExaminedEvent, now: number) => boolean;

/**
 * Prepares a filter for evaluation against many events. Without a filter, every event matches. The result for an event
 * always agrees with the compiled SQL for its row. Never throws. Each condition takes time linear in the event's size.
 */
export function createEvaluator(filter: Filter | undefined): Evaluator {
  if (filter === undefined) return () => true;
  switch (filter.kind) {
    case "and": {
      const all = cheapestFirst(filter.of).map(createEvaluator);
      return (event, now) => all.every((matches) => matches(event, now));
    }
    case "or": {
      const list = asList(filter);
      if (list !== undefined) return listEvaluator(list);
      const all = cheapestFirst(groupLists(filter.of)).map(createEvaluator);
      return (event, now) => all.some((matches) => matches(event, now));
    }
    case "not": {
      const matches = createEvaluator(filter.of);
      return (event, now) => !matches(event, now);
    }
    case "erased":
      return ({ stored }) => stored.eraseTime !== undefined;
    case "visible":
      return ({ stored }) => isVisible(stored.event, filter.to);
    default:
      return conditionEvaluator(filter);
  }
}

function conditionEvaluator(condition: Condition): Evaluator {
  switch (condition.kind) {
    case "text":
      return textEvaluator(condition.text);
    case "present":
      return presenceEvaluator(condition.field);
    case "glob":
      return globEvaluator(condition);
    case "compare":
      return isTimestampComparison(condition)
        ? timestampEvaluator(condition)
        : comparisonEvaluator(condition);
    case "numeric":
      return numericEvaluator(condition.field, nodeTest(condition.op, condition.value));
  }
}

type NodeTest = (node: JsonNode | undefined) => boolean;

function listEvaluator({ of }: List): Evaluator {
  const [first] = of;
  const test = listTest(of.map(({ value }) => value));
  if (first.kind === "numeric") return numericEvaluator(first.field, test);
  const readsNumbers = of.some(({ value }) => value.kind === "number");
  return fieldEvaluator(first.field, test, readsNumbers);
}

function numericEvaluator(field: DataField, test: NodeTest): Evaluator {
  return dataEvaluator(field, (node) => test(typeof node === "string" ? numberOf(node) : node));
}

function timestampEvaluator({ field, op, value }: TimestampComparison): Evaluator {
  const satisfies = SATISFIES[op];
  return (event, now) => {
    const root = event.json();
    if (root === undefined) return false;
    const operand = microsOf(value, Math.floor(now));
    return someAt(root, field.path, 0, (node) => {
      const time = typeof node === "string" ? parseTimestamp(node) : undefined;
      return time !== undefined && satisfies(Number(toMicros(time) - operand));
    });
  };
}

function textEvaluator(text: string): Evaluator {
  const { terms, folded, isPlainWord, integer } = fullTextOf(text);
  const find = createFinder(folded);
  const hasText: Evaluator = (event) => {
    const actual = event.terms();
    if (!actual.has(INCOMPLETE_TERM)) {
      if (!terms.every((term) => actual.has(term))) return false;
      if (isPlainWord) return true;
    }
    return find(event.foldedTexts(), 0) >= 0;
  };
  if (integer === undefined) return hasText;
  return (event, now) => hasText(event, now) || event.integers().has(integer.decimal);
}

function presenceEvaluator(field: Field): Evaluator {
  switch (field.kind) {
    case "string":
    case "extension":
      return (event) => textOf(event, field) !== undefined;
    case "data":
      return dataEvaluator(field, () => true);
    case "time":
      return field.name === "receive_time" ? () => true : (event) => event.stored.event.time !== undefined;
    case "severity":
      return (event) => event.severity() !== undefined;
    case "position":
      return () => true;
    case "tags":
      return (event) => event.tags().length > 0;
  }
}

function globEvaluator({ field, runs }: Glob): Evaluator {
  const matches = createGlob(runs);
  if (field.kind === "data") return dataEvaluator(field, (node) => typeof node === "string" && matches(node));
  if (field.kind === "tags") return (event) => event.tags().some(matches);
  return (event) => {
    const text = textOf(event, field);
    return text !== undefined && matches(text);
  };
}

/** The value of a string field or an extension, if the event has it. */
export function textOf(
  { stored: { event, principal } }: Pick<ExaminedEvent, "stored">,
  field: StringField | ExtensionField,
): string | undefined {
  if (field.kind === "extension") return event.extensions.get(field.name);
  return field.name === "principal" ? principal || undefined : event[field.name];
}

function comparisonEvaluator({ field, op, value }: Comparison): Evaluator {
  if (field.kind === "time") return timeEvaluator(field, op, value);
  if (field.kind === "severity") return severityEvaluator(op, value);
  return fieldEvaluator(field, nodeTest(op, value), value.kind === "number");
}

/** @param readsNumbers whether the test can pass a number, as which an extension must then be read too. */
function fieldEvaluator(field: Field, test: NodeTest, readsNumbers: boolean): Evaluator {
  switch (field.kind) {
    case "string":
      return (event) => test(textOf(event, field));
    case "extension":
      return (event) => {
        const text = textOf(event, field);
        return test(text) || (readsNumbers && test(numberOf(text)));
      };
    case "data":
      return dataEvaluator(field, test);
    case "position":
      if (field.name === "partition") return (event) => test(event.stored.position.partition);
      return (event) => test(decimalOf(String(event.stored.position.offset)));
    case "tags":
      return (event) => event.tags().some(test);
    case "time":
    case "severity":
      return () => false;
  }
}

function timeEvaluator({ name }: TimeField, op: Operator, value: Comparison["value"]): Evaluator {
  if (value.kind !== "time" && value.kind !== "now") return () => false;
  const satisfies = SATISFIES[op];
  return (event, now) => {
    const actual = name === "time" ? event.time() : event.receiveTime();
    const operand = microsOf(value, Math.floor(now));
    return satisfies(actual < operand ? -1 : actual > operand ? 1 : 0);
  };
}

function severityEvaluator(op: Operator, value: Comparison["value"]): Evaluator {
  if (value.kind !== "severity") return () => false;
  const { low, high } = value;
  const satisfies: Readonly<Record<Operator, (severity: number) => boolean>> = {
    "=": (severity) => severity >= low && severity <= high,
    "<": (severity) => severity < low,
    "<=": (severity) => severity <= high,
    ">": (severity) => severity > high,
    ">=": (severity) => severity >= low,
  };
  return (event) => {
    const severity = event.severity();
    return severity !== undefined && satisfies[op](severity);
  };
}

/** Matches if any value at the path passes the test. */
function dataEvaluator({ path }: DataField, test: (node: JsonNode) => boolean): Evaluator {
  return (event) => {
    const root = event.json();
    return root !== undefined && someAt(root, path, 0, test);
  };
}
